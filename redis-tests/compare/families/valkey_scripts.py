"""Scripts, functions and lock commands as the users of Valkey write them."""

import re

from compare.choices import maybe
from lib.resp import Error

REFERENCE = "valkey"

# In the year 2100, so that no key expires.
FUTURE_MS = 4_102_444_800_000
# Lists each name that code can reach, with its type or value. Names and versions of the servers differ.
ENVIRONMENT = """
local found = {}
local differs = {SERVER_NAME = true, _COPYRIGHT = true}
local function add(prefix, fields)
    for name, value in pairs(fields) do
        local is_constant = type(value) == 'number' or type(value) == 'string'
        local is_compared = is_constant and not name:find('^%u+_VERSION') and not differs[name]
        found[#found + 1] = prefix .. name .. '=' .. (is_compared and value or type(value))
        if type(value) == 'table' and not name:find('^[_%u]+$') then add(name .. '.', value) end
    end
end
-- In a function, Valkey keeps the globals behind a metatable.
local behind = getmetatable(_G).__index
add('', type(behind) == 'table' and behind or _G)
table.sort(found)
return found
"""
# Each runs as a script and as a function. `API` stands for `server` or `redis`.
BODIES = [
    ENVIRONMENT,
    f"return API.call('set', KEYS[1], ARGV[1], 'nx', 'pxat', {FUTURE_MS})",
    f"return API.call('set', KEYS[1], ARGV[1], 'ifeq', ARGV[1], 'pxat', {FUTURE_MS} + 1)",
    "if API.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return API.call('del', KEYS[1])",
    "return API.call('delifeq', KEYS[1], ARGV[1])",
    "return API.pcall('hincrby', KEYS[1], ARGV[1], 1)",
    "API.setresp(3) return API.call('hgetall', KEYS[1]).map[ARGV[1]]",
    "local ok, why = pcall(API.call, 'incr', KEYS[1]) return {ok, why}",
    "local server = ARGV[1] return redis.call('echo', server)",
    "local api = server or redis return api.call('exists', KEYS[1])",
    "return {server == redis, API.sha1hex(ARGV[1]), API.acl_check_cmd('get', KEYS[1])}",
    "API.log(API.LOG_DEBUG, ARGV[1]) API.set_repl(API.REPL_ALL) return API.status_reply(ARGV[1])",
    "return API.error_reply('LOCKED by ' .. ARGV[1])",
    "return {API.VALKEY_VERSION:match('^%d+%.%d+'), math.floor(API.VALKEY_VERSION_NUM / 256), type(API.REDIS_VERSION)}",
    "local start = os.clock() return os.clock() >= start",
    "return os.time()",
    "API.call = nil",
    "API = 1",
    "return API.missing()",
]
# A library cannot list what it sees while it is loaded, so it tries each name.
LOADING_NAMES = """
os string pairs _G server redis API.call API.pcall API.setresp API.sha1hex API.log API.LOG_WARNING API.REPL_ALL
API.SERVER_NAME API.VALKEY_VERSION API.VALKEY_VERSION_NUM API.REDIS_VERSION API.REDIS_VERSION_NUM
"""


def commands(random):
    def named(code):
        return re.sub("API", lambda _: random.choice(["server", "server", "redis"]), code)

    def key():
        return f"lock{random.randrange(4)}"

    def owner():
        return f"owner{random.randrange(3)}"

    def load(top=""):
        callback = f"function(KEYS, ARGV) {random.choice(BODIES)} end"
        arguments = random.choice([f"('run', {callback})", f"{{function_name = 'run', callback = {callback}}}"])
        return ["FUNCTION", "LOAD", "REPLACE", named(f"#!lua name=locks\n{top} API.register_function{arguments}")]

    makers = [
        lambda: ["EVAL", random.choice(["", "#!lua\n", "#!LUA\n"]) + named(random.choice(BODIES)), 1, key(), owner()],
        load,
        lambda: load(f"local seen = {random.choice(LOADING_NAMES.split())}"),
        lambda: ["FCALL", "run", 1, key(), owner()],
        lambda: random.choice([["DELIFEQ", key(), owner()], ["SET", key(), owner(), "IFEQ", owner()], ["DEL", key()]]),
        lambda: ["CLIENT", "CAPA", *maybe(random, "redirect"), *maybe(random, "unknown")],
    ]
    while True:
        yield random.choice(makers)()


def normalize(command, reply):
    """Removes the position from the error of a script."""
    return Error(reply.partition(b" script: ")[0]) if isinstance(reply, Error) else reply
