#!/bin/sh
# The entry point of the image, which accepts the command lines of the images of Redis and Valkey. The image also has it
# under the names of their programs, for commands such as `sh -c 'redis-server --requirepass "$PASSWORD"'`.
set -eu

# The value of HOLDFAST_APPENDONLY in the Dockerfile. Its space tells it from a value that the user has set.
JOURNAL_BY_DEFAULT="yes "

is_program() {
    path=$(command -v -- "$1") && [ -f "$path" ] && [ -x "$path" ]
}

# Whether the last `save` of the environment and of these arguments is empty.
saves_nothing() {
    points=${HOLDFAST_SAVE:-default}
    while [ $# -gt 0 ]; do
        case $1 in
            --save) points=${2:-} ;;
            --save=* | "--save "*) points=${1#--save?} ;;
        esac
        shift
    done
    case $points in
        "" | '""' | "''" | --*) return 0 ;;
        *) return 1 ;;
    esac
}

case ${0##*/}:${1:-} in
    redis-sentinel:* | valkey-sentinel:*) set -- --sentinel ;;
    redis-server:* | valkey-server:* | *: | *:-* | *.conf) ;;
    *:holdfast) shift ;;
    # A word that is no program is a subcommand or a config file.
    *) if is_program "$1"; then exec "$@"; fi ;;
esac

if [ "${HOLDFAST_APPENDONLY:-}" = "$JOURNAL_BY_DEFAULT" ] && saves_nothing "$@"; then
    unset HOLDFAST_APPENDONLY
fi
exec holdfast "$@"
