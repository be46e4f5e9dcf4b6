#!/bin/sh
# The entry point of the image, which accepts the command lines of the images of Redis and Valkey. The image also has it
# as `redis-server` and `valkey-server`, for commands such as `sh -c 'redis-server --requirepass "$PASSWORD"'`.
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

# Redis's image starts as root and takes over its volume, which this image cannot do.
explain_foreign_volume() {
    if [ -d "${HOLDFAST_DIR:-}" ] && [ ! -w "$HOLDFAST_DIR" ]; then
        owner=$(stat --dereference --format=%u:%g "$HOLDFAST_DIR")
        echo "User $(id -u) cannot write to $HOLDFAST_DIR, which belongs to $owner. To keep data there, mount a new" \
            "volume, change the owner of this one, or run the container with --user $owner." >&2
    fi
}

case ${0##*/}:${1:-} in
    redis-server:* | valkey-server:* | *: | *:-* | *.conf) explain_foreign_volume ;;
    *:holdfast) shift ;;
    # A word that is no program is a subcommand or a config file.
    *) if is_program "$1"; then exec "$@"; fi ;;
esac

if [ "${HOLDFAST_APPENDONLY:-}" = "$JOURNAL_BY_DEFAULT" ] && saves_nothing "$@"; then
    unset HOLDFAST_APPENDONLY
fi
exec holdfast "$@"
