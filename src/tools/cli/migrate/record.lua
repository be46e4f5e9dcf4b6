-- The operations on the record of a migration. record.rs describes its fields. Each operation is safe to repeat.
local RECORD, COPIED = 'holdfast:migrate', 'holdfast:migrate:copied'
local function get(field) return redis.call('HGET', RECORD, field) end
local function set(...) redis.call('HSET', RECORD, ...) end
local function unset(...) redis.call('HDEL', RECORD, ...) end

-- The name of each registered proxy, by its field.
local function proxies()
  local found = {}
  for _, field in ipairs(redis.call('HKEYS', RECORD)) do
    if field:sub(1, 6) == 'proxy:' then found[field] = get(field) end
  end
  return found
end

-- Grows with each write and each eviction, but not when a key expires.
local function changes()
  local info = redis.call('INFO', 'persistence', 'stats')
  local writes = info:match('total_changes:(%d+)')
  return writes + info:match('evicted_keys:(%d+)')
end

-- Must be the last write of an operation. It is one change itself.
local function remember_changes() set('changes', changes() + 1) end

local function check_attempt(attempt)
  if get('attempt') ~= attempt then return 'interrupted' end
end

local function check_copy(attempt)
  if check_attempt(attempt) then return check_attempt(attempt) end
  if tonumber(get('changes')) ~= changes() then return 'changed' end
end

-- Stores the key whose command, name, TTL and data begin at this argument.
local function put(at)
  local command, key, ttl, data = unpack(ARGV, at, at + 3)
  local reply
  if command == 'SET' then
    reply = redis.pcall('SET', key, data, 'NX', 'PX', ttl)
  else
    reply = redis.pcall('RESTORE', key, ttl, data)
  end
  if not reply then return 'changed' end
  if not reply.err then return end
  if reply.err:find('^OOM') or reply.err:find('^MISCONF') then return 'full\n' .. reply.err end
  return 'cannot-store\n' .. reply.err .. '\n' .. key
end

-- Each returns nothing, or its refusal: a code that record.rs knows, and a line for each detail.
local operations = {}

-- The proxy may relay to Redis from now on, so a copy that has begun is worthless.
function operations.join(id, name, replaces)
  if get('committed') then return end
  for field, other in pairs(proxies()) do
    if replaces == 'yes' and other == name then unset(field) end
  end
  unset('attempt')
  set('proxy:' .. id, name)
end

function operations.leave(id) unset('proxy:' .. id) end

function operations.forget(name)
  for field, other in pairs(proxies()) do
    if other == name then unset(field, 'attempt') end
  end
end

function operations.request(attempt, request)
  if not get('committed') then set('attempt', attempt, 'request', request) end
end

function operations.confirm(attempt)
  if get('attempt') == attempt then set('confirmed', attempt) end
end

function operations.report(report) set('report', report) end

-- Afterwards the attempt has either committed, or it never will.
function operations.finish(attempt)
  if get('attempt') == attempt then unset('attempt') end
end

function operations.inspect(attempt, id)
  if check_attempt(attempt) then return check_attempt(attempt) end
  for field, name in pairs(proxies()) do
    if field ~= 'proxy:' .. id then return 'second-proxy\n' .. name end
  end

  local keys = -1
  for count in redis.call('INFO', 'keyspace'):gmatch(':keys=(%d+)') do keys = keys + count end
  if keys > 0 then return 'not-empty\n' .. keys end
end

function operations.begin(attempt, id)
  local refusal = operations.inspect(attempt, id)
  if refusal then return refusal end
  set('copying', attempt)
  remember_changes()
end

-- The other arguments are the command, the key, the TTL and the data of each key.
function operations.store(attempt, db)
  local refusal = check_copy(attempt)
  if refusal then return refusal end

  -- The list comes first, so that it has each key that may exist.
  local keys = {}
  for at = 4, #ARGV, 4 do keys[#keys + 1] = ARGV[at + 1] end
  if db ~= '0' and redis.pcall('SELECT', db).err then return 'no-database\n' .. db end
  if db ~= '0' then redis.call('SELECT', 0) end
  redis.call('RPUSH', COPIED, cmsgpack.pack(db, keys))

  if db ~= '0' then redis.call('SELECT', db) end
  for at = 4, #ARGV, 4 do
    refusal = put(at)
    if refusal then break end
  end
  if db ~= '0' then redis.call('SELECT', 0) end

  -- Batches that are already on their way must not continue a copy that lacks a key.
  if refusal then unset('attempt') else remember_changes() end
  return refusal
end

-- The clients still wait, so a key that is missing has expired, and was not deleted.
function operations.renew(db)
  local refusal
  if db ~= '0' then redis.call('SELECT', db) end
  for at = 3, #ARGV, 4 do
    if redis.call('EXISTS', ARGV[at + 1]) == 1 then
      redis.call('PEXPIRE', ARGV[at + 1], ARGV[at + 2], 'GT')
    else
      refusal = put(at) or refusal
    end
  end
  if db ~= '0' then redis.call('SELECT', 0) end
  return refusal
end

function operations.commit(attempt, marker)
  if get('committed') then return end
  local refusal = check_copy(attempt)
  if refusal then return refusal end
  set('committed', marker)
  unset('attempt', 'copying', 'changes')
  redis.call('UNLINK', COPIED)
end

function operations.mark(marker)
  unset('attempt', 'copying')
  set('committed', marker)
end

-- Deletes one batch of a copy that can no longer commit. The keys of other clients stay.
function operations.clean()
  if get('committed') or not get('copying') or get('copying') == get('attempt') then return end
  local batch = redis.call('LPOP', COPIED)
  if not batch then return unset('copying', 'changes') end

  local db, keys = cmsgpack.unpack(batch)
  if db ~= '0' then redis.call('SELECT', db) end
  for _, key in ipairs(keys) do redis.call('UNLINK', key) end
  if db ~= '0' then redis.call('SELECT', 0) end
end

return operations[ARGV[1]](ARGV[2], ARGV[3], ARGV[4]) or redis.call('HGETALL', RECORD)
