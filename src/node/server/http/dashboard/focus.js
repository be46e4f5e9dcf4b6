// Keeps the keyboard's place when the focused element goes away, as the row of a lock does after its release.

/** The focused element, and then what may stand in for it, nearest first. @type {HTMLElement[]} */
let candidates = [];

/** @param {Event} event */
const isInDialog = ({ target }) => target instanceof Element && target.closest('dialog') !== null;

/**
 * A neighbouring row stands in for a row, but its button does not stand in for a button: it would release another lock.
 * @param {Element | null} element
 * @returns {HTMLElement[]}
 */
function withSurroundings(element) {
    if (!(element instanceof HTMLElement) || element === document.body) return [];
    const neighbours = element.matches('tr, li') ? [element.nextElementSibling, element.previousElementSibling] : [];
    const around = withSurroundings(element.parentElement);
    return [element, ...neighbours.filter(one => one instanceof HTMLElement), ...around];
}

export function startTrackingFocus() {
    addEventListener('focusin', event => {
        if (!isInDialog(event)) candidates = withSurroundings(document.activeElement);
    });
    addEventListener('pointerdown', event => {
        if (!isInDialog(event)) candidates = [];
    });
}

/** Must be called after each drawing. */
export function restoreFocus() {
    if (candidates[0]?.isConnected !== false || document.querySelector('dialog[open]')) return;

    const nearest = candidates.find(element => element.isConnected);
    if (nearest && nearest.tabIndex < 0) nearest.tabIndex = -1;
    nearest?.focus({ preventScroll: true });
}
