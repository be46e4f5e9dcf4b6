-- The operations on the record of a migration. record.rs describes its fields. Each operation is safe to repeat.
-- The arguments are the operation, the field of the marker, and those of the operation.
local RECORD, COPIED, NAMES = 'holdfast:migrate', 'holdfast:migrate:copied', 'holdfast:migrate:names'
local MARKER = ARGV[2]
local IS_BACK = MARKER == 'returned'
local OPPOSITE = IS_BACK and 'committed' or 'returned'
local PROXY = {committed = 'proxy:', returned = 'back-proxy:'}
local function get(field) return redis.call('HGET', RECORD, field) end
local function set(...) redis.call('HSET', RECORD, ...) end
local function unset(...) redis.call('HDEL', RECORD, ...) end
local function select_db(db) if db ~= '0' then redis.call('SELECT', db) end end
local function leave_db(db) if db ~= '0' then redis.call('SELECT', 0) end end

-- The name of each registered proxy, by its field. Unless `all` is set, only of those whose switch has not happened.
local function proxies(all)
  local found = {}
  for _, field in ipairs(redis.call('HKEYS', RECORD)) do
    for marker, prefix in pairs(PROXY) do
      if field:sub(1, #prefix) == prefix and (all or not get(marker)) then found[field] = get(field) end
    end
  end
  return found
end

-- As the target, holdfast must have no other write and no eviction during the copy. As the source, it must keep its
-- leader, because another one does not continue a SCAN.
local function changes(own_writes)
  if IS_BACK then
    local info = redis.call('INFO', 'server', 'replication')
    return info:match('run_id:(%w+)') .. (info:match('cluster_term:(%d+)') or '')
  end
  local info = redis.call('INFO', 'persistence', 'stats')
  return string.format('%.0f', info:match('total_changes:(%d+)') + info:match('evicted_keys:(%d+)') + own_writes)
end

-- Must be the last write of an operation. It is one change itself.
local function remember_changes() set('changes', changes(1)) end

local function check_attempt(attempt)
  if get('attempt') ~= attempt then return 'interrupted' end
end

local function check_copy(attempt)
  if check_attempt(attempt) then return check_attempt(attempt) end
  if get('changes') ~= changes(0) then return IS_BACK and 'failed-over' or 'changed' end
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

-- Deletes one batch of the copy. The keys of other clients stay.
local function delete_batch()
  local batch = redis.call('LPOP', COPIED)
  if not batch then return unset('copying', 'changes') end

  local db, keys = cmsgpack.unpack(batch)
  select_db(db)
  for _, key in ipairs(keys) do redis.call('UNLINK', key) end
  leave_db(db)
end

local function set_marker(marker)
  set(MARKER, marker)
  unset(OPPOSITE, 'attempt', 'copying', 'changes', 'sealed')
  for field in pairs(proxies(true)) do unset(field) end
  redis.call('UNLINK', COPIED, NAMES)
end

-- Each returns nothing, or its refusal: a code that record.rs knows, and a line for each detail.
local operations = {}

-- These run on holdfast.

-- The proxy may relay to the source from now on, so a copy that has begun is worthless.
function operations.join(id, name, replaces)
  if get(MARKER) then return end
  for field, other in pairs(proxies()) do
    if replaces == 'yes' and other == name then unset(field) end
  end
  unset('attempt')
  set(PROXY[MARKER] .. id, name)
end

function operations.leave(id) unset(PROXY[MARKER] .. id) end

function operations.forget(name)
  for field, other in pairs(proxies()) do
    if other == name then unset(field, 'attempt') end
  end
end

-- The arguments are the fields and the values.
function operations.remember()
  if get(MARKER) then return end
  for at = 3, #ARGV, 2 do redis.call('HSET', NAMES, ARGV[at], ARGV[at + 1]) end
end

function operations.request(attempt, request)
  if not get(MARKER) then set('attempt', attempt, 'request', request) end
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
    if field ~= PROXY[MARKER] .. id then return 'second-proxy\n' .. name end
  end
  if IS_BACK then return end

  local keys = -redis.call('EXISTS', RECORD, NAMES)
  for count in redis.call('INFO', 'keyspace'):gmatch(':keys=(%d+)') do keys = keys + count end
  if keys > 0 then return 'not-empty\n' .. keys end
end

function operations.begin(attempt, id)
  local refusal = operations.inspect(attempt, id)
  if refusal or get('copying') == attempt then return refusal end
  set('copying', attempt)
  remember_changes()
end

function operations.commit(attempt, marker)
  if get(MARKER) then return end
  return check_copy(attempt) or set_marker(marker)
end

function operations.mark(marker)
  if not get(OPPOSITE) then set_marker(marker) end
end

function operations.clean()
  if get('copying') and get('copying') ~= get('attempt') then delete_batch() end
end

-- These run on the target.

-- The other arguments are the command, the key, the TTL and the data of each key.
function operations.store(attempt, db)
  local refusal = (IS_BACK and check_attempt or check_copy)(attempt)
  if refusal then return refusal end

  -- The list comes first, so that it has each key that may exist. It must have no key of another client.
  local keys = {}
  for at = 5, #ARGV, 4 do keys[#keys + 1] = ARGV[at + 1] end
  if db ~= '0' and redis.pcall('SELECT', db).err then refusal = 'no-database\n' .. db end
  for _, key in ipairs(IS_BACK and not refusal and keys or {}) do
    if redis.call('EXISTS', key) == 1 then refusal = 'changed' end
  end
  leave_db(db)

  if not refusal then
    redis.call('RPUSH', COPIED, cmsgpack.pack(db, keys))
    select_db(db)
    for at = 5, #ARGV, 4 do refusal = refusal or put(at) end
    leave_db(db)
  end

  -- Batches that are already on their way must not continue a copy that lacks a key.
  if refusal then unset('attempt') elseif not IS_BACK then remember_changes() end
  return refusal
end

-- The clients still wait, so a key that is missing has expired, and was not deleted.
function operations.renew(db)
  local refusal
  select_db(db)
  for at = 4, #ARGV, 4 do
    if redis.call('EXISTS', ARGV[at + 1]) == 1 then
      redis.call('PEXPIRE', ARGV[at + 1], ARGV[at + 2], 'GT')
    else
      refusal = put(at) or refusal
    end
  end
  leave_db(db)
  return refusal
end

-- Changes the record, which ends each WATCH that has moved.
function operations.seal(attempt)
  set('sealed', attempt)
  if not get(MARKER) then return check_attempt(attempt) end
end

-- These run on Redis, if that is the target. Its record only keeps the requests of an earlier attempt out.

function operations.open(attempt)
  if get(MARKER) then return 'returned' end
  redis.call('UNLINK', COPIED)
  set('attempt', attempt, 'copying', attempt)
end

-- The other arguments are the keys.
function operations.delete(attempt, db)
  if check_attempt(attempt) then return check_attempt(attempt) end
  select_db(db)
  for at = 5, #ARGV do redis.call('UNLINK', ARGV[at]) end
  leave_db(db)
end

function operations.discard(attempt)
  if get('copying') ~= attempt then return end
  unset('attempt')
  delete_batch()
end

function operations.settle(marker) set_marker(marker) end

-- A deadline in the past lets Redis check the payload, and store nothing.
function operations.rehearse(payload)
  local reply = redis.pcall('RESTORE', COPIED .. ':probe', 1, payload, 'ABSTTL')
  if reply.err then return 'cannot-store\n' .. reply.err end
end

return operations[ARGV[1]](ARGV[3], ARGV[4], ARGV[5]) or redis.call('HGETALL', RECORD)
