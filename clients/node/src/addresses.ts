// Reads a list of URLs. No error quotes a part of one, because that part can be a password.

import { unescape } from 'node:querystring';
import type { ConnectionOptions } from 'node:tls';

/** Settings for URLs. */
export interface Login {
    /** For each URL that has none. */
    username?: string;
    /** For each URL that has none. With it, a single word before `@` is the user. */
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
const CUT_PASSWORD =
    'it may be the rest of a password. Write a comma in a password as %2C, and begin an address that has its own ' +
    'login with redis:// or rediss://';
const DEFAULT_PORT = 6379;
/** It suits a user without a password. With an empty one, ioredis would not log in at all. */
const ANY_PASSWORD = 'nopass';
/**
 * The login is cut off before `URL` reads the rest, because a password may contain `/`, `?`, `#` and `@`. The path of a
 * socket is no login, and an option before the first colon ends it.
 */
const PARTS = /^(?:([a-z][a-z\d+.-]*):\/\/)?((?!(?<=^unix:\/\/)\/)(?:(?!\?\w+=)[^:])*(?::.*)?@)?([^?]*)(.*)$/is;
/** A login that may end in the value of an option. The password would then go to the wrong host. */
const AMBIGUOUS_LOGIN = /(@.*|^\[.*|^[^:]*:\d+(\/\d*)?)\?\w+=/;

/** A URL without a scheme or a login takes that of the first. Throws `TypeError`. */
export function parseAddresses(list: string, settings: Login): Address[] {
    const urls = list.split(',').map((text) => {
        const [, scheme, login, location, query] = PARTS.exec(text.trim())!;
        return { scheme: scheme?.toLowerCase().replace('valkey', 'redis'), login, location, query };
    });
    // A connection string of StackExchange.Redis can begin with `password=`.
    const cut = urls.findIndex(({ scheme, login }, index) => login && !scheme && (index > 0 || /^\w+=/.test(login)));
    if (cut >= 0) throw new TypeError(`URL ${cut + 1}: ${CUT_PASSWORD}`);

    const first = urls[0]!;
    let firstDb: number | undefined;

    return urls.map(({ scheme, login, location, query }, index) => {
        if (!scheme) query ||= first.query;
        scheme ??= first.scheme === 'rediss' ? 'rediss' : 'redis';
        const refusal = (problem: string) => new TypeError(`URL ${index + 1}: ${problem}`);
        const address = locate(`${scheme}://${location}${query}`);
        if (!address || AMBIGUOUS_LOGIN.test(login ?? ''))
            throw refusal(`it is invalid, or has an unknown option; write ${FORM}`);
        if (address.db !== (firstDb ??= address.db))
            throw refusal('all URLs must name the same database, as in a/2,b/2');

        const wouldExposeLogin = first.scheme === 'rediss' && scheme === 'redis';
        login ??= wouldExposeLogin ? undefined : first.login;
        return {
            ...address,
            ...credentials(login?.slice(0, -1) ?? '', settings),
            tls: settings.tls ?? (scheme === 'rediss' ? {} : undefined),
        };
    });
}

/** A single word is the password, unless `settings` have one. As a user name, it would appear in the ACL LOG. */
function credentials(login: string, settings: Login): Login {
    const [user = '', ...rest] = (login.includes(':') || settings.password ? login : `:${login}`).split(':');
    const password = unescape(rest.join(':')) || settings.password;
    if (user) return { username: unescape(user), password: password || ANY_PASSWORD };
    return { username: settings.username, password };
}

/** Reads a URL without a login. Returns nothing if it is invalid. */
function locate(text: string): Address | undefined {
    if (!URL.canParse(text)) return undefined;
    const { protocol, hostname, port, pathname, search, hash } = new URL(text);
    if (hash || !/^(\?db=\d+)?$/.test(search)) return undefined;
    const dbOption = search.slice('?db='.length);
    if (protocol === 'unix:') {
        const path = unescape(pathname);
        return path && !hostname ? { name: path, socket: { path }, db: Number(dbOption) } : undefined;
    }

    if (!/^rediss?:$/.test(protocol) || !hostname || port === '0' || !/^(\/\d*)?$/.test(pathname)) return undefined;
    if (hostname.includes('=') || (dbOption && pathname.slice(1))) return undefined;
    const socket = { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port || DEFAULT_PORT) };
    return { name: `${hostname}:${socket.port}`, socket, db: Number(dbOption || pathname.slice(1)) };
}
