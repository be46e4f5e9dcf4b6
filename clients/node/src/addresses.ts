// Reads a list of URLs. No error quotes a part of one, because that part can be a password.

import { unescape } from 'node:querystring';
import type { ConnectionOptions } from 'node:tls';

/** Settings for URLs. */
export interface Login {
    /** For each URL that has none. */
    username?: string;
    /** For each URL that has none. */
    password?: string;
    /** Turns TLS on for all URLs. Without it, `rediss://` trusts the certificates that Node.js trusts. */
    tls?: ConnectionOptions;
}

export interface Address extends Login {
    /** For messages: HOST:PORT, or the path. */
    name: string;
    socket: { host: string; port: number } | { path: string };
    db: number;
}

const FORM = 'redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], with rediss:// for TLS';
const DEFAULT_PORT = 6379;
/** The login is cut off before `URL` reads the rest, because a password may contain `/`, `?`, `#` and `@`. */
const PARTS = /^(?:([a-z][a-z\d+.-]*):\/\/)?((?:[^/:?][^:?]*)?(?::.*)?@)?(.*)$/is;
/** A login that may end in the value of an option. The password would then go to the wrong host. */
const AMBIGUOUS_LOGIN = /(@.*|^[^:]*:\d+(\/\d*)?)\?\w+=/;

/** A URL without a scheme or a login takes that of the first. Throws `TypeError`. */
export function parseAddresses(list: string, settings: Login): Address[] {
    const urls = list.split(',').map((text) => {
        const [, scheme, login, location] = PARTS.exec(text.trim())!;
        return { scheme: scheme?.toLowerCase(), login, location };
    });
    const first = urls[0]!;
    let firstDb: number | undefined;

    return urls.map(({ scheme = first.scheme === 'rediss' ? 'rediss' : 'redis', login, location }, index) => {
        const refusal = (problem: string) => new TypeError(`URL ${index + 1}: ${problem}`);
        const address = locate(`${scheme}://${location}`);
        if (!address || AMBIGUOUS_LOGIN.test(login ?? ''))
            throw refusal(`it is invalid, or has a query; write ${FORM}`);
        if (address.db !== (firstDb ??= address.db))
            throw refusal('all URLs must name the same database, as in a/2,b/2');

        const wouldExposeLogin = first.scheme === 'rediss' && scheme === 'redis';
        const hasOtherPassword = settings.password && first.login?.includes(':');
        login ??= wouldExposeLogin || hasOtherPassword ? undefined : first.login;
        const [username = '', ...password] = login?.slice(0, -1).split(':') ?? [];
        return {
            ...address,
            username: unescape(username) || settings.username,
            password: unescape(password.join(':')) || settings.password,
            tls: settings.tls ?? (scheme === 'rediss' ? {} : undefined),
        };
    });
}

/** Reads a URL without a login. Returns nothing if it is invalid. */
function locate(text: string): Address | undefined {
    if (!URL.canParse(text)) return undefined;
    const { protocol, hostname, port, pathname, search } = new URL(text);
    if (search) return undefined;
    if (protocol === 'unix:') {
        const path = unescape(pathname);
        return path && !hostname ? { name: path, socket: { path }, db: 0 } : undefined;
    }

    if (!/^rediss?:$/.test(protocol) || !hostname || port === '0' || !/^(\/\d*)?$/.test(pathname)) return undefined;
    const socket = { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port || DEFAULT_PORT) };
    return { name: `${hostname}:${socket.port}`, socket, db: Number(pathname.slice(1)) };
}
