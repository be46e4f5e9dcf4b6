# shellcheck shell=bash
# Sourced before each command of the manual, so that the commands of a reader run unattended.

# The three machines of the manual, after test_guides.py has replaced their addresses.
MACHINES=127.0.0.1,127.0.0.2,127.0.0.3

# For a `holdfast` that another program starts.
PATH=$(dirname "$HOLDFAST_BIN"):$PATH

# launch NAME PROGRAM ARGUMENT...: starts a server in the background, with the files NAME.log and NAME.pid.
launch() {
    : >"$1.log" # Here, so that `await` does not find the line of the last server.
    env --default-signal=INT "${@:2}" >>"$1.log" 2>&1 & # A command in the background would ignore Ctrl-C.
    echo $! >"$1.pid"
}

# await NAME COMMAND...: repeats the command until it succeeds. Fails if the server ends, or after 30 seconds.
await() {
    local deadline=$((SECONDS + 30))
    until "${@:2}" >/dev/null 2>&1; do
        { kill -0 "$(cat "$1.pid")" 2>/dev/null && [ $SECONDS -lt $deadline ]; } || { cat "$1.log"; return 1; }
        sleep 0.05
    done
}

# start PROGRAM ARGUMENT...: starts a server in place of those that run, and waits until it is ready.
start() {
    stop
    launch server "$@"
    await server grep "Ready to accept connections" server.log
}

# stop [NAME]: ends one server, or all, with Ctrl-C. If it leads a process group, waits for the whole group.
stop() {
    local file pid
    for file in ${1:-*}.pid; do
        [ -e "$file" ] || continue
        pid=$(cat "$file")
        kill -INT "$pid" 2>/dev/null || true
        while kill -0 "$pid" 2>/dev/null || kill -0 -- "-$pid" 2>/dev/null; do sleep 0.05; done
        rm "$file"
    done
}

# Ends all servers, and removes the data of those that had no directory of their own.
start_over() {
    stop
    rm -rf appendonlydir target/data target/cluster
}

# is_served OPTION...: whether a leader answers the node that these options of redis-cli name.
is_served() { [[ $(command redis-cli "$@" PING) =~ PONG|NOAUTH ]]; }

# launch_node NUMBER DIRECTORY OPTION...
launch_node() { launch "node-$1" "$HOLDFAST_BIN" "${@:3}" --dir "$2" --bind "127.0.0.$1"; }

# start_machines --dir DIRECTORY OPTION...: runs a node on each machine. Only the first one gets the reader's files.
start_machines() {
    local number
    stop
    launch_node 1 "$2" "${@:3}"
    for number in 2 3; do launch_node $number "$(mktemp -d node.XXXXXX)" "${@:3}"; done
    for number in 1 2 3; do await node-$number is_served -h 127.0.0.$number; done
}

# The cluster of docs/operating/production.md. Its nodes use the files of the admin host, so nothing needs copying.
start_production() {
    local number
    stop
    sed "s,/etc/holdfast,$PWD/node,; s,/etc/ssl/holdfast-ca.crt,$PWD/ca.crt,; /^dir /d" node/holdfast.conf >node.conf
    for number in 1 2 3; do
        launch_node $number "$(mktemp -d "$PWD/node.XXXXXX")" node.conf --http-bind "127.0.0.$number"
    done
    bash -ec '. ./admin.env; "$HOLDFAST_BIN" members bootstrap'
}

# lose_files NUMBER: starts a node again with an empty directory.
lose_files() {
    stop "node-$1"
    launch_node "$1" "$(mktemp -d node.XXXXXX)" --cluster-nodes $MACHINES
    await "node-$1" grep "holdfast members add" "node-$1.log"
}

start_agent() {
    launch agent "$HOLDFAST_BIN" "$@"
    await agent grep "The leader" agent.log
}

holdfast() {
    case $* in
    export-aof* | lock* | status* | --help | *--check-config) "$HOLDFAST_BIN" "$@" ;;
    agent*) start_agent "$@" ;;
    unlock* | members* | failover* | backup* | audit* | completions*) "$HOLDFAST_BIN" "$@" ;;
    --dir*"--cluster-nodes $MACHINES"*) start_machines "$@" ;;
    *) start "$HOLDFAST_BIN" "$@" ;;
    esac
}

redis-server() { start "$(type -P redis-server)" "$@"; }

# Shows types, as on a terminal, and fails when the server returns an error. SUBSCRIBE does not end by itself.
redis-cli() {
    case $1 in
    SUBSCRIBE) timeout 1 redis-cli "$@" || true ;;
    *) command redis-cli -e --no-raw "$@" ;;
    esac
}

# The real recipes of `run` and `cluster`, with the stand-in for Cargo from this folder. Other targets must only exist.
make() {
    # `timeout` gives the recipe a process group of its own and passes a signal to all of it, as a terminal does.
    local recipe=(env "PATH=${BASH_SOURCE[0]%/*}:$PATH" timeout 300 make "$@")
    case $1 in
    run) start "${recipe[@]}" ;;
    cluster)
        stop
        launch cluster "${recipe[@]}"
        await cluster grep "The cluster is ready" cluster.log
        ;;
    *) command make --dry-run "$@" >make.log || { cat make.log; return 1; } ;;
    esac
}

# Whoever has only cloned the repository has no command `holdfast`.
forget_installation() {
    unset -f holdfast
    PATH=${PATH#*:}
}
