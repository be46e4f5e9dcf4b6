# shellcheck shell=bash
# What each installed program must do. The caller has `set -e`, and namespaces of its own for ports and processes.

# expect WHAT EXPECTED ACTUAL
expect() { [ "$2" = "$3" ] || { echo "$1: '$3', not '$2'"; return 1; }; }

# start COMMAND...: starts a server with its page, and waits until it runs commands.
start() {
    "$@" --http-port 9121 >server.log 2>&1 &
    server=$!
    for _ in {1..600}; do
        curl --silent --fail --noproxy '*' --output /dev/null http://127.0.0.1:9121/readyz && return
        kill -0 "$server" || break
        sleep 0.1
    done
    cat server.log
    return 1
}

stop() { kill "$server" && wait "$server"; }

crash() { kill -9 "$server" && { wait "$server" 2>/dev/null || true; }; }

# fetch PATH
fetch() { curl --silent --show-error --fail --noproxy '*' "http://127.0.0.1:9121$1"; }

# use PROGRAM: takes the lock orders:42 and keeps it, and reads the page.
use() {
    [[ $(redis-cli LOCK orders:42 worker-a PX 600000) =~ ^[0-9]+$ ]]
    expect_held
    expect "holdfast lock" locked "$("$1" lock nightly -- echo locked)"
    expect "a script" 42 "$(redis-cli EVAL 'return cjson.decode("[42]")[1]' 0)"
    [[ $(fetch /) == *"<title>"*"</script>"* ]]
    [[ $(fetch /locks) == *orders:42*worker-a* ]]
    expect "transparent huge pages" 0 "$(awk '/^THP_enabled/ { print $2 }' "/proc/$server/status")"
}

expect_held() { expect "LOCK of a second owner" "(nil)" "$(redis-cli --no-raw LOCK orders:42 worker-b PX 1000)"; }
