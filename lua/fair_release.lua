-- Releases a lock taken by fair_acquire.lua and sends a message to the next client in the queue, and only to that one.
--
-- KEYS     as for fair_acquire.lua
-- ARGV[1]  the token
-- ARGV[2]  the prefix of the channels: a waiting client subscribes to the prefix followed by its token
-- Reply    1: the lock is free for the next client; 0: the lock does not have this token; nothing changed
-- Errors   WRONGTYPE if a key has another type
--
-- Guarantee: only the holder can release the lock. The next client keeps its place until it tries again or its patience
-- ends, so no other client can overtake it. Clients whose patience has ended are skipped.

local lock, queue, deadlines = KEYS[1], KEYS[2], KEYS[3]
if redis.call('GET', lock) ~= ARGV[1] then
    return 0
end
redis.call('DEL', lock)

-- The queue expires at its last deadline, so its TTL gives the time.
local now = (redis.call('ZRANGE', deadlines, -1, -1, 'WITHSCORES')[2] or 0) - redis.call('PTTL', deadlines)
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
