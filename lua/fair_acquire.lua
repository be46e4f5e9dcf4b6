-- Takes a lock in order of request. The first attempt takes the lock or a place in the queue; each further attempt
-- keeps that place. Only the server's clock counts, not the clocks of the clients.
--
-- KEYS[1]  the lock: a string that contains the token of the holder
-- KEYS[2]  the queue: a list of tokens, oldest first
-- KEYS[3]  the deadlines: a sorted set; for each token the time in ms until which its place is kept
-- ARGV[1]  the token: a new random value for each lock, the same in all attempts
-- ARGV[2]  the lease in milliseconds
-- ARGV[3]  the patience in milliseconds: how long a client keeps its place without a further attempt
-- Reply    {1, lease_ms}: the client holds the lock
--          {0, retry_ms}: the client is in the queue. SUBSCRIBE to its own channel (see fair_release.lua), and try
--          again after a message or after retry_ms, whichever comes first
-- Errors   ERR if the lease or the patience is not a positive integer; WRONGTYPE if a key has another type
--
-- Guarantee: there is one holder at a time, until its lease ends. No client overtakes a waiting client that keeps
-- trying. A waiting client that crashed delays the queue for its patience at most. An attempt by the holder renews
-- the lease. The lock is not reentrant.
-- To renew the lease, use compare_and_extend.lua. A client that stops waiting must call fair_cancel.lua.

local lease_ms, patience_ms = ARGV[2] or '', ARGV[3] or ''
for _, ms in ipairs({lease_ms, patience_ms}) do
    if #ms > 15 or not ms:find('^[1-9]%d*$') then
        return redis.error_reply('ERR lease and patience are not positive numbers of milliseconds')
    end
end
local lock, queue, deadlines, token = KEYS[1], KEYS[2], KEYS[3], ARGV[1]

-- The queue expires at its last deadline, so its TTL gives the time. Unlike TIME, a TTL in holdfast does not change
-- when someone sets the system clock.
local function last_deadline()
    return redis.call('ZRANGE', deadlines, -1, -1, 'WITHSCORES')[2] or 0
end
local now
if redis.call('EXISTS', deadlines) == 1 then
    now = last_deadline() - redis.call('PTTL', deadlines)
else
    local time = redis.call('TIME')
    now = time[1] * 1000 + math.floor(time[2] / 1000)
end
local function expire_queue()
    local ttl_ms = string.format('%d', last_deadline() - now)
    redis.call('PEXPIRE', queue, ttl_ms)
    redis.call('PEXPIRE', deadlines, ttl_ms)
end

local holder = redis.call('GET', lock)
if holder == token then
    redis.call('PEXPIRE', lock, lease_ms)
    return {1, tonumber(lease_ms)}
end

-- Clients at the head of the queue lose their place if their patience has ended.
local first = redis.call('LINDEX', queue, 0)
while first and first ~= token and tonumber(redis.call('ZSCORE', deadlines, first) or 0) <= now do
    redis.call('LPOP', queue)
    redis.call('ZREM', deadlines, first)
    first = redis.call('LINDEX', queue, 0)
end

if not holder and (not first or first == token) then
    if first then
        redis.call('LPOP', queue)
        redis.call('ZREM', deadlines, token)
        expire_queue()
    end
    redis.call('SET', lock, token, 'PX', lease_ms)
    return {1, tonumber(lease_ms)}
end

if not redis.call('ZSCORE', deadlines, token) then
    redis.call('RPUSH', queue, token)
end
redis.call('ZADD', deadlines, string.format('%d', now + patience_ms), token)
expire_queue()

-- The next attempt: when the lock or the first place may have expired, but after half of the patience at most.
local retry_ms = math.floor(patience_ms / 2)
local over_ms = holder and redis.call('PTTL', lock) or redis.call('ZSCORE', deadlines, first) - now
if over_ms >= 0 then
    retry_ms = math.min(retry_ms, over_ms)
end
return {0, math.max(retry_ms, 1)}
