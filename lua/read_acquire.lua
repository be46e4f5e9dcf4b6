-- Takes a read-write lock for reading. Many readers can hold it together, but not while a writer holds it. The lock is
-- a hash: `mode` is 'read' or 'write'; `read:OWNER` and `write:OWNER` count how many times an owner holds it.
--
-- KEYS[1]  the lock
-- ARGV[1]  the owner: a name for each thread or task
-- ARGV[2]  the lease in milliseconds
-- Reply    {1, holds}: the owner holds the lock for reading, `holds` times
--          {0, remaining_ms}: another owner holds the lock for writing, for this time at most
-- Errors   ERR if the lease is not a positive integer; WRONGTYPE if the lock is not a hash; nothing changed
--
-- Guarantee: no owner reads while another owner writes. A writer can also take the lock for reading, release the write
-- lock and continue to read. The lease belongs to the lock, not to a reader: an acquisition can extend it, but never
-- shortens it. Therefore the hold of a crashed reader lasts as long as other readers extend the lease, and a constant
-- stream of readers keeps writers out. Use this lock where reads are short and there are breaks between them.

local lease_ms = ARGV[2] or ''
if #lease_ms > 15 or not lease_ms:find('^[1-9]%d*$') then
    return redis.error_reply('ERR the lease is not a positive number of milliseconds')
end
local mode = redis.call('HGET', KEYS[1], 'mode')
-- The key can also be another kind of lock, for example one that LOCK has taken.
local is_exclusive = mode ~= 'read' and redis.call('EXISTS', KEYS[1]) == 1
if is_exclusive and redis.call('HEXISTS', KEYS[1], 'write:' .. ARGV[1]) == 0 then
    return {0, redis.call('PTTL', KEYS[1])}
end
if not mode then
    redis.call('HSET', KEYS[1], 'mode', 'read')
end
local holds = redis.call('HINCRBY', KEYS[1], 'read:' .. ARGV[1], 1)
if redis.call('PTTL', KEYS[1]) < tonumber(lease_ms) then
    redis.call('PEXPIRE', KEYS[1], lease_ms)
end
return {1, holds}
