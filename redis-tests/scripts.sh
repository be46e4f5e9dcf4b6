# Sourced by the `run` of a suite that is a directory of scripts; `here` is that directory. Sets `scripts` to the
# arguments of `run`, or to all executable files next to it.
scripts=("$@")
if [ $# -eq 0 ]; then
    for file in "$here"/*; do
        [ -f "$file" ] && [ -x "$file" ] && [ "$file" != "$here/run" ] && scripts+=("$(basename "$file")")
    done
fi
