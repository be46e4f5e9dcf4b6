-- Removes a client that stops waiting from the queue of fair_acquire.lua. If the lock is free, the next client gets a
-- message.
--
-- KEYS     as for fair_acquire.lua
-- ARGV[1]  the token
-- ARGV[2]  the prefix of the channels: a waiting client subscribes to the prefix followed by its token
-- Reply    1: removed; 0: the client is not in the queue. It may hold the lock: then call fair_release.lua
-- Errors   WRONGTYPE if a key has another type
--
-- Guarantee: the other clients do not wait for a client that has left the queue.

local lock, queue, deadlines = KEYS[1], KEYS[2], KEYS[3]
-- The queue expires at its last deadline, so its TTL gives the time.
local function last_deadline()
    return redis.call('ZRANGE', deadlines, -1, -1, 'WITHSCORES')[2] or 0
end
local now = last_deadline() - redis.call('PTTL', deadlines)

if redis.call('ZREM', deadlines, ARGV[1]) == 0 then
    return 0
end
redis.call('LREM', queue, 1, ARGV[1])
local ttl_ms = string.format('%d', last_deadline() - now)
redis.call('PEXPIRE', queue, ttl_ms)
redis.call('PEXPIRE', deadlines, ttl_ms)
if redis.call('EXISTS', lock) == 1 then
    return 1
end

local first = redis.call('LINDEX', queue, 0)
while first and tonumber(redis.call('ZSCORE', deadlines, first) or 0) <= now do
    redis.call('LPOP', queue)
    redis.call('ZREM', deadlines, first)
    first = redis.call('LINDEX', queue, 0)
end
if first then
    redis.call('PUBLISH', ARGV[2] .. first, 'next')
end
return 1
