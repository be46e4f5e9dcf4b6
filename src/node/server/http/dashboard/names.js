// Keys and owners are strings of bytes. This module turns them into text for people, and such text back into bytes.

/** @import { Name, Place } from './replies.js' */
/** A string with one character for each byte. @typedef {string} Bytes */

/** What Java puts before a serialized string: this mark, and two bytes with the length. */
const JAVA_MARK = '\xac\xed\x00\x05t';
const JAVA_SUFFIX = ' (Java-serialized)';
/** In the log and in alerts, a hash that begins like this replaces the end of a key. */
export const HASH_MARK = '<sha256:';
const SHOWN_CHARACTERS_MAX = 200;

/** @param {Name} name @returns {Bytes} */
export function bytesOf(name) {
    if (typeof name !== 'string') return atob(name.base64);
    return Array.from(new TextEncoder().encode(name), byte => String.fromCharCode(byte)).join('');
}

/** Text that differs for any two keys. @param {Place} place */
export const idOf = ({ db, key }) => JSON.stringify([db, key]);

/** @param {string} character */
const hex = character => (character.codePointAt(0) ?? 0).toString(16).padStart(2, '0');

/** @param {Bytes} bytes */
export const percentEncoded = bytes => bytes.replace(/[^\w.-]/g, byte => `%${hex(byte)}`);

/** The pattern that matches only these bytes. @param {Bytes} bytes */
export const literal = bytes => bytes.replace(/[*?[\\]/g, '\\$&');

/** A character of two, three or four bytes in UTF-8, or else any byte beyond ASCII. */
const CHARACTER_OR_BYTE = new RegExp([
    /[\xc2-\xdf][\x80-\xbf]/,
    /(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]/,
    /(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}/,
    /[\x80-\xff]/,
].map(form => form.source).join('|'), 'g');

/** Decodes what is valid UTF-8, and escapes the other bytes. @param {Bytes} bytes */
const decode = bytes => bytes.replace(CHARACTER_OR_BYTE, found =>
    found.length === 1 ? `\\x${hex(found)}` : decodeURIComponent(percentEncoded(found)));

/** The whole name. @param {Name} name */
export function readable(name) {
    let text = typeof name === 'string' ? name : atob(name.base64);
    if (typeof name !== 'string') {
        text = text.startsWith(JAVA_MARK) ? decode(text.slice(JAVA_MARK.length + 2)) + JAVA_SUFFIX : decode(text);
    }

    // Control characters, and those that change the direction of the text, could make one name look like another.
    return text.replace(/[\p{C}\u2028\u2029]/gu, one => one < '\x80' ? `\\x${hex(one)}` : `\\u{${hex(one)}}`);
}

/** The opposite of `readable`. @param {string} text @returns {Bytes} */
export function parseReadable(text) {
    if (text.endsWith(JAVA_SUFFIX)) {
        const bytes = parseReadable(text.slice(0, -JAVA_SUFFIX.length));
        return JAVA_MARK + String.fromCharCode(bytes.length >> 8, bytes.length & 0xff) + bytes;
    }
    return bytesOf(text).replace(/\\x([\da-f]{2})|\\u\{((?:10|[\da-f])?[\da-f]{1,4})\}/g, (_, byte, point) =>
        byte ? String.fromCharCode(parseInt(byte, 16)) : bytesOf(String.fromCodePoint(parseInt(point, 16))));
}

/** The name, without the middle if it is long. @param {Name} name */
export function shortened(name) {
    const text = readable(name);
    const characters = [...text];
    if (characters.length <= SHOWN_CHARACTERS_MAX) return text;
    return `${characters.slice(0, 120).join('')}…${characters.slice(-40).join('')}`;
}

/**
 * The holdfast libraries name an owner host:pid:random, and a nested owner adds ~~random. Cuts the random parts.
 * @param {Name} owner
 */
export function shortenedOwner(owner) {
    return shortened(readable(owner).replace(/(:\d+:|~~)([\da-z]{4})[\da-z-]{12,}(?= |~~|$)/gi, '$1$2…'));
}

/** Whether a name has more than ids and separators. As patterns, * and *:* match any key. @param {Bytes} name */
export const hasOwnWord = name => /[a-z\x80-\xff]/i.test(name);

/**
 * Returns a function that finds the most specific of these names that matches a key.
 * @template {{ name: Name }} T
 * @param {T[]} names
 * @returns {(key: Bytes) => T | undefined}
 */
export function nameFinder(names) {
    const patterns = names.map(one => ({ one, bytes: bytesOf(one.name) }));
    const weight = (/** @type {Bytes} */ bytes) => (hasOwnWord(bytes) ? 1000 : 0) + bytes.replaceAll('*', '').length;
    patterns.sort((a, b) => weight(b.bytes) - weight(a.bytes));
    return key => patterns.find(({ bytes }) => hasName(key, bytes))?.one;
}

/**
 * Whether a name of the statistics, such as orders:*, matches a key.
 * @param {Bytes} key
 * @param {Bytes} name
 */
export function hasName(key, name) {
    const [first, ...parts] = name.split('*');
    const last = parts.pop();
    if (last === undefined) return key === name;

    let end = first.length;
    for (const part of parts) {
        const start = key.indexOf(part, end);
        if (start < 0) return false;
        end = start + part.length;
    }
    return key.startsWith(first) && key.endsWith(last) && end + last.length <= key.length;
}
