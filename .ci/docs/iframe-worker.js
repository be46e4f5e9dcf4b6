// Browsers start no worker from a file: URL. So that the search also works without a web server, its worker then runs
// in a hidden frame. The offline plugin would otherwise load such a script from the internet.
if (globalThis.location.protocol === 'file:') {
    Reflect.set(globalThis, 'Worker', class extends EventTarget {
        /** @param {string} url */
        constructor(url) {
            super();
            const frame = globalThis.document.createElement('iframe');
            frame.hidden = true;
            frame.srcdoc = `<script>postMessage = data => parent.postMessage(data, '*')</script>
                <script src="${url}"></script>`;
            const loaded = new Promise(resolve => frame.addEventListener('load', resolve));
            /** @param {unknown} data */
            this.postMessage = data => loaded.then(() => {
                frame.contentWindow?.dispatchEvent(new MessageEvent('message', { data }));
            });
            globalThis.addEventListener('message', ({ source, data }) => {
                if (source === frame.contentWindow) this.dispatchEvent(new MessageEvent('message', { data }));
            });
            globalThis.document.body.append(frame);
        }
    });
}
