// Numbers, durations and times as text.

export const MINUTE_MS = 60_000;

/** @param {number} count */
export const number = count => count.toLocaleString('en');

/** @param {number} count @param {string} noun */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? '' : 's'}`;

/** @param {number} part @param {number} all */
export const share = (part, all) => part * 100 < all ? 'under 1%' : `${Math.round(100 * part / all)}%`;

/** Joins the parts that are not empty. @param {...(string | false | 0 | null | undefined)} parts */
export const commas = (...parts) => parts.filter(Boolean).join(', ');

/** @param {number} ms */
export function duration(ms) {
    const s = Math.floor(ms / 1000);
    if (s < 1) return `${ms} ms`;
    if (s < 10) return `${(ms / 1000).toFixed(1)} s`;
    if (s < 60) return `${s} s`;
    if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
    if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s % 3600 / 60)} min`;
    return `${Math.floor(s / 86400)} d ${Math.floor(s % 86400 / 3600)} h`;
}

const TO_THE_SECOND = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const TO_THE_MINUTE = new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' });
const DAY = new Intl.DateTimeFormat('en', { month: 'short', day: 'numeric' });

/** With the date, unless that is today. @param {number} unixMs */
export function timeOfDay(unixMs) {
    const isToday = new Date(unixMs).toDateString() === new Date().toDateString();
    return commas(!isToday && DAY.format(unixMs), TO_THE_SECOND.format(unixMs));
}

/** @param {number} unixMs */
export const clockMinute = unixMs => TO_THE_MINUTE.format(unixMs);
