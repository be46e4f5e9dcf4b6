-- Takes a read-write lock with the same commands as Redisson, for an owner that does not hold it yet.
-- KEYS[1] the lock, and for a reader KEYS[2], its hold key; ARGV[1] the lease in milliseconds, ARGV[2] the owner.
-- Reply: nil if the owner now holds the lock, otherwise the remaining lease of the holders.
local lock, hold, lease, owner = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
local mode = redis.call('hget', lock, 'mode')
local joins = hold and mode == 'read'
if mode and not joins then
    if mode == 'write' then
        -- Redisson checks whether the writer is this owner.
        redis.call('hexists', lock, owner)
    end
    return redis.call('pttl', lock)
end
if joins then
    redis.call('hincrby', lock, owner, 1)
else
    redis.call('hset', lock, 'mode', hold and 'read' or 'write')
    redis.call('hset', lock, owner, 1)
end
if hold then
    redis.call('set', hold, 1)
    redis.call('pexpire', hold, lease)
end
redis.call('pexpire', lock, joins and math.max(redis.call('pttl', lock), lease) or lease)
