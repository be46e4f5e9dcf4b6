// Views describe elements, and this module changes the document to match. It keeps each element that is still wanted,
// so a refresh loses no focus, selection or click. A string always becomes a text node, and never markup.

/**
 * Attributes, and these special properties. `key` identifies an element among its siblings wherever it moves, `vars`
 * sets custom properties of CSS, and a function handles an event.
 * @typedef {{ key?: string, vars?: Record<string, string>, value?: string, [name: string]: unknown }} Props
 */
/** @typedef {{ tag: string, props: Props, children: Content[] }} Tree */
/** @typedef {Tree | string | false | null | undefined | ContentList} Content */
/** @typedef {{ [index: number]: Content, length: number }} ContentList */

/** What each node was made from. @type {WeakMap<Node, { id: string, props: Props }>} */
const drawn = new WeakMap();

/**
 * Describes an element.
 * @param {string} tag
 * @param {string | Props} props A string is its class.
 * @param {...Content} children
 * @returns {Tree}
 */
export function h(tag, props, ...children) {
    return { tag, props: typeof props === 'string' ? { class: props || undefined } : props, children };
}

/**
 * Makes the children of `parent` equal to `content`.
 * @param {Element} parent
 * @param {Content} content
 */
export function patch(parent, content) {
    const unused = new Map([...parent.childNodes].map(node => [drawn.get(node)?.id, node]));
    const nodes = identify(content, '').map(([id, item]) => {
        const node = unused.get(id);
        unused.delete(id);
        return typeof item === 'string' ? updateText(node, id, item) : updateElement(node, id, item);
    });

    const wanted = new Set(nodes);
    [...parent.childNodes].filter(node => !wanted.has(node)).forEach(node => node.remove());
    arrange(parent, nodes);
}

/**
 * Flattens `content`. An item without a key is known by its position, in which omitted items count too.
 * @param {Content} content
 * @param {string} position
 * @returns {[string, Tree | string][]}
 */
function identify(content, position) {
    if (!content) return [];
    if (typeof content === 'string') return [[position, content]];
    if ('tag' in content) return [[`${content.tag} ${content.props.key ?? position}`, content]];
    return Array.from(content).flatMap((item, nth) => identify(item, `${position}.${nth}`));
}

/**
 * @param {ChildNode | undefined} old
 * @param {string} id
 * @param {string} text
 * @returns {ChildNode}
 */
function updateText(old, id, text) {
    const node = old ?? document.createTextNode('');
    if (node.nodeValue !== text) node.nodeValue = text;
    drawn.set(node, { id, props: {} });
    return node;
}

/**
 * @param {ChildNode | undefined} old
 * @param {string} id
 * @param {Tree} tree
 * @returns {ChildNode}
 */
function updateElement(old, id, { tag, props, children }) {
    const element = old instanceof HTMLElement ? old : document.createElement(tag);
    const before = drawn.get(element)?.props ?? {};
    drawn.set(element, { id, props });
    patch(element, children);

    for (const name of Object.keys({ ...before, ...props })) {
        const value = props[name];
        if (name === 'vars') {
            Object.entries(props.vars ?? {}).forEach(([key, text]) => element.style.setProperty(`--${key}`, text));
        } else if (name === 'value' || name === 'checked' || name.startsWith('on')) {
            if (Reflect.get(element, name) !== value) Reflect.set(element, name, value);
        } else if (name !== 'key' && value !== before[name]) {
            if (value === undefined) element.removeAttribute(name);
            else element.setAttribute(name, String(value));
        }
    }
    return element;
}

/**
 * Puts `nodes` in this order. Moving a node would end its focus or selection, so the others move around that one.
 * @param {Element} parent
 * @param {ChildNode[]} nodes
 */
function arrange(parent, nodes) {
    if (nodes.every((node, nth) => node === parent.childNodes[nth])) return;

    const selection = getSelection();
    const inUse = selection && !selection.isCollapsed ? selection.anchorNode : document.activeElement;
    let next = parent.firstChild;
    for (const node of nodes) {
        if (node === next || node.contains(inUse)) next = node.nextSibling;
        else parent.insertBefore(node, next);
    }
}
