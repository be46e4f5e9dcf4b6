// Reads a list of URLs. No error quotes a part of one, because that part can be a password.

import { isIPv6 } from 'node:net';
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

interface Location {
    /** For messages: HOST:PORT, or the path. */
    name: string;
    socket: { host: string; port: number } | { path: string };
    db: number;
}

export type Address = Location & Login;

/** What one URL says by itself. */
interface Url {
    scheme?: string;
    login?: Login;
    location: Location;
}

const FORM = 'redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]';
const DEFAULT_PORT = 6379;

/** A URL without a scheme or a login takes that of the first. Throws `TypeError`. */
export function parseAddresses(list: string, settings: Login): Address[] {
    let first: Url | undefined;
    return list.split(',').map((text, index) => {
        try {
            const url = parseUrl(text.trim());
            return complete(url, (first ??= url), settings);
        } catch (error) {
            throw new TypeError(`URL ${index + 1}: ${(error as Error).message}; write ${FORM}`);
        }
    });
}

function complete(url: Url, first: Url, settings: Login): Address {
    if (url.location.db !== first.location.db) throw new Error('all URLs must name the same database');
    const tls = settings.tls ?? ((url.scheme ?? first.scheme) === 'rediss' ? {} : undefined);
    const wouldExposeLogin = first.scheme === 'rediss' && url.scheme === 'redis';
    const login = url.login ?? (wouldExposeLogin || settings.password ? undefined : first.login);
    return {
        ...url.location,
        username: login?.username || settings.username,
        password: login?.password || settings.password,
        tls,
    };
}

function parseUrl(text: string): Url {
    const scheme = /^([a-z][a-z\d+.-]*):\/\//i.exec(text)?.[1]?.toLowerCase();
    if (scheme && !['redis', 'rediss', 'unix'].includes(scheme)) throw new Error('its scheme is unknown');
    const rest = scheme ? text.slice(`${scheme}://`.length) : text;
    const at = scheme === 'unix' && rest.startsWith('/') ? -1 : rest.lastIndexOf('@');
    const [place, query] = splitOnce(splitOnce(rest.slice(at + 1), '#')[0], '?');
    if (/(^|&)(ssl|tls)/i.test(query)) throw new Error('TLS needs rediss:// instead of a query');
    // In HOST?password=a@b, the end of the password would become the host.
    if (query || /[?&]password=/.test(rest)) throw new Error('it has a query');
    return {
        scheme,
        login: at < 0 ? undefined : parseLogin(rest.slice(0, at)),
        location: scheme === 'unix' ? parsePath(place) : parseHost(place),
    };
}

function parseLogin(text: string): Login {
    const [username, password] = splitOnce(text, ':').map(decode);
    return { username, password };
}

function parsePath(text: string): Location {
    const path = decode(text.replace(/^localhost/, ''));
    if (!path.startsWith('/')) throw new Error('a socket needs an absolute path, as in unix:///PATH');
    return { name: path, socket: { path }, db: 0 };
}

function parseHost(text: string): Location {
    const [authority, db] = splitOnce(text, '/');
    const [, written = '', digits] = /^(\[.*\]|[^:]*)(?::(.*))?$/.exec(authority) ?? [];
    const host = written.replace(/^\[(.*)\]$/, '$1');
    const port = Number(digits || DEFAULT_PORT);
    if (!/^[\w.-]+$/.test(written) && !isIPv6(host)) throw new Error('its host is missing or invalid');
    if (/\D/.test(digits ?? '') || port < 1 || port > 65535) throw new Error('its port is invalid');
    if (/\D/.test(db)) throw new Error('its database is not a number');
    return { name: `${written}:${port}`, socket: { host, port }, db: Number(db) };
}

/** A % without two hexadecimal digits stands for itself. */
function decode(text: string): string {
    try {
        return text.replace(/(%[\da-f]{2})+/gi, decodeURIComponent);
    } catch {
        throw new Error('its escapes are not UTF-8 (a percent sign is %25)');
    }
}

function splitOnce(text: string, separator: string): [string, string] {
    const index = text.indexOf(separator);
    return index < 0 ? [text, ''] : [text.slice(0, index), text.slice(index + 1)];
}
