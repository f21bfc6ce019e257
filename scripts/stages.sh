# shellcheck shell=bash
# Times the stages of a run. Sourced by .ci/run and tests/run.

stage() { # stage NAME COMMAND…
    local name=$1 start=$SECONDS
    shift
    echo "== $name" >&2
    "$@"
    echo "== $name: $((SECONDS - start)) s" >&2
}
