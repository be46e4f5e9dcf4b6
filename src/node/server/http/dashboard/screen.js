// Decides when the page is drawn. Whatever changes the state calls `redraw`.

/** While a button is pressed, nothing may move away under it. The limit lets no lost event freeze the page. */
const PRESS_MS_MAX = 700;

let draw = () => {};
let isScheduled = false;
let pressedUntil = 0;
let nextSecond = 0;

/** @param {() => void} drawPage */
export function startDrawing(drawPage) {
    draw = drawPage;
    addEventListener('pointerdown', () => { pressedUntil = performance.now() + PRESS_MS_MAX; });
    addEventListener('click', () => { pressedUntil = 0; }, { capture: true });
    draw();
}

/** Draws the page soon, once for any number of calls. */
export function redraw() {
    if (!isScheduled) setTimeout(drawUnlessPressed);
    isScheduled = true;
}

/** For a text that counts down. */
export function redrawNextSecond() {
    clearTimeout(nextSecond);
    nextSecond = setTimeout(redraw, 1000);
}

function drawUnlessPressed() {
    if (performance.now() < pressedUntil) {
        setTimeout(drawUnlessPressed, 20);
        return;
    }
    isScheduled = false;
    draw();
}

/**
 * Adds `id` to `set` or removes it, and shows the effect.
 * @template T
 * @param {Set<T>} set
 * @param {T} id
 */
export function toggle(set, id) {
    if (!set.delete(id)) set.add(id);
    redraw();
}
