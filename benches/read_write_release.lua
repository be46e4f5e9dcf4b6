-- Releases the only hold of an owner on a read-write lock, with the same commands as Redisson. While other readers
-- stay, the lock gets the longest of their leases. release.lua explains the latch.
-- KEYS the lock, its channel, the latch, and for a reader its hold key; ARGV the owner, the TTL of the latch in
-- milliseconds.
-- Reply: nil if the owner does not hold the lock, 0 if others still hold it, 1 if the lock is free.
local lock, channel, latch, hold, owner = KEYS[1], KEYS[2], KEYS[3], KEYS[4], ARGV[1]

local function longest_lease()
    local longest = 0
    for _, field in ipairs(redis.call('hkeys', lock)) do
        -- The field `mode` has no count.
        if tonumber(redis.call('hget', lock, field)) then
            longest = math.max(longest, redis.call('pttl', '{' .. lock .. '}:' .. field .. ':rwlock_timeout:1'))
        end
    end
    return longest
end

if redis.call('get', latch) or not redis.call('hget', lock, 'mode') or redis.call('hexists', lock, owner) == 0 then
    return nil
end
redis.call('hincrby', lock, owner, -1)
redis.call('hdel', lock, owner)
if hold then
    redis.call('del', hold)
end
local lease = redis.call('hlen', lock) > 1 and longest_lease() or 0
if lease > 0 then
    redis.call('pexpire', lock, lease)
else
    redis.call('del', lock)
    redis.call('publish', channel, hold and 0 or 1)
end
local freed = lease > 0 and 0 or 1
redis.call('set', latch, freed, 'px', ARGV[2])
return freed
