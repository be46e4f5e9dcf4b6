// The types of the server's replies, as far as the dashboard reads them. The reference of LOCKS explains the fields.

/** A key, an owner or another string of bytes. @typedef {string | { base64: string }} Name */
/**
 * An owner and its client.
 * @typedef {{ owner: Name, 'client-name': Name, 'client-addr': string, 'disconnected-ms'?: number }} Party
 */
/** @typedef {{ db: number, key: Name }} Place */

/**
 * @template T
 * @typedef {{ locks: number, waiters: number, 'slow-ms': number | null, found: T[] }} WithTotals
 */

/**
 * @typedef {Place & Party & {
 *     kind: string, owners: number, holds: number, token: number | null, waiters: number,
 *     'held-ms': number, 'renewed-ms': number | null, 'left-ms': number,
 *     'past-lease-ms'?: number, 'watchdog-left-ms'?: number, likely?: 1, stuck?: 1, session?: 1, revoked?: 1,
 *     unconfirmed?: 1, 'max-hold'?: 1, 'reentered-ms'?: number, 'next-from'?: number,
 * }} Lock
 */
/**
 * @typedef {Party & {
 *     hold: string, token: number | null, 'held-ms': number | null, 'left-ms': number, 'watchdog-left-ms'?: number,
 *     revocable: 0 | 1, revoked?: 1, session?: 1, 'max-hold'?: 1,
 * }} Holder
 */
/** @typedef {Party & { 'waited-ms': number | null, absent?: 1 }} Waiter */
/**
 * @typedef {Lock & {
 *     holders: Holder[], waiting: Waiter[], outage?: 'extended' | 'expires', 'outage-hint'?: string,
 *     'outage-pattern'?: string,
 * }} LockDetails
 */

/**
 * @typedef {Place & Party & {
 *     what: 'hold' | 'wait', ms: number, state: string, likely?: 1, stuck?: 1, 'left-ms'?: number, waiters?: number,
 * }} Slow
 */

/**
 * @typedef {Place & Party & {
 *     'taken-at': number, 'ended-at': number, 'held-ms': number, 'waited-ms': number, end: string,
 *     'by-user': Name, 'by-name': Name, 'by-addr': string, late?: string, 'blocked-until'?: number, unconfirmed?: 1,
 * }} PastHold
 */
/**
 * @typedef {PastHold & {
 *     'lease-ms': number, 'took-ms': number, 'returned-at': number, remedy: string,
 *     'watchdog-command'?: string, 'watchdog-costs'?: string,
 * }} LateHold
 */
/**
 * @typedef {LateHold & {
 *     'overlap-ms': number, 'next-owner': Name, 'next-client-name': Name, 'next-client-addr': string,
 * }} Overlap
 */
/** No hold that has ended after `since` is missing. @typedef {{ found: PastHold[], since: number }} History */

/**
 * The names are null if the user may not read the key.
 * @typedef {{
 *     db: number, key: Name | null, owner: Name | null, 'client-name': Name, 'client-addr': string,
 *     'waited-ms': number,
 * }} Wait
 */
/** @typedef {{ certain: 0 | 1, 'age-ms': number, waits: Wait[] }} Deadlock */

/**
 * @typedef {{
 *     granted: number, 'gave-up': number, refused: number, expired: number, overlaps: number, holds: number,
 *     'wait-ms': number, 'unknown-waits': number, 'mean-hold-ms': number, 'busiest-key': Name,
 *     'longest-hold-ms': number, 'longest-hold-key': Name, 'longest-hold-owner': Name,
 *     'longest-hold-client-name': Name, 'longest-hold-client-addr': string,
 * }} Period
 */
/** @typedef {Period & { at: number }} Minute */
/**
 * @typedef {Period & {
 *     name: Name, minutes: Minute[], waiters: number, 'waiting-ms': number, 'holding-ms': number,
 *     forced: number, likely?: 1, 'max-hold'?: number, blocker?: Lock,
 * }} NameStats
 */
/** @typedef {{ since: number, now: number, found: NameStats[] }} Stats */

/**
 * @typedef {{
 *     id: string | null, address: string | null, role: string, state: string, version: string | null,
 *     'feature-level': number | null, lag: number | null, 'sync-us': number | null, 'round-trip-us': number | null,
 * }} Member
 */
/** @typedef {{ address: string, state: string, 'lag-ms': number | null }} Source */
/**
 * @typedef {{
 *     state: string, summary: string, 'seen-by': string | null, nodes: Member[], source: Source | null,
 *     warnings: string[],
 * }} Cluster
 */

export {};
