# Sourced by the scripts that set a Debian machine up: installs what is missing, and nothing else.

need() { # need COMMAND PACKAGE…: the packages, unless the command is there
    local command=$1
    shift
    command -v "$command" >/dev/null 2>&1 || missing+=("$@")
}

install_missing() {
    [ ${#missing[@]} -eq 0 ] && return
    local sudo=()
    [ "$(id -u)" -eq 0 ] || sudo=(sudo)
    echo "installing: ${missing[*]}" >&2
    "${sudo[@]}" apt-get update -qq
    DEBIAN_FRONTEND=noninteractive "${sudo[@]}" apt-get install -y -qq --no-install-recommends \
        "${missing[@]}" >&2
}

# The client library of the feature `mysql`.
need_mysql_client() {
    need pkg-config pkg-config
    [ -e /usr/include/mariadb/mysql.h ] || missing+=(libmariadb-dev)
}

# Sets `promtool` to that of Debian's package `prometheus`, which is not installed, for it would start a server.
get_promtool() {
    local folder=$PWD/target/promtool
    promtool=$folder/usr/bin/promtool
    [ ! -x "$promtool" ] || return 0
    mkdir -p "$folder"
    # A new machine has no list of packages yet.
    (cd "$folder" && { apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }; } &&
        dpkg -x prometheus_*.deb . && rm prometheus_*.deb)
}

# Installs conda-forge packages into their own folder, unless an earlier call completed there.
get_from_conda() { # get_from_conda FOLDER SPEC…
    [ ! -e "$1/is-complete" ] || return 0
    if ! command -v micromamba >/dev/null; then
        echo "cannot install $2: micromamba is not on PATH; see tests/README.md" >&2
        return 1
    fi
    echo "installing from conda-forge: $2" >&2
    rm -rf "$1"
    timeout --foreground 15m micromamba create --yes --quiet --prefix "$1" \
        --override-channels --channel conda-forge "${@:2}" >&2 && touch "$1/is-complete"
}

# python_with NAME MODULE PACKAGE…: sets `python` to that of an environment target/NAME which has these packages.
python_with() {
    local folder=$PWD/target/$1 module=$2
    shift 2
    python=$folder/bin/python
    if ! "$python" -c "import $module" 2>/dev/null; then
        python3 -m venv --clear "$folder"
        "$folder/bin/pip" install --quiet --disable-pip-version-check "$@"
    fi
}

# For the checks that ask hapax with a Python package's help: installs what they need, and builds it unless HAPAX_BINARY
# names one that is built already.
prepare_check() {
    need python3 python3
    python3 -c 'import ensurepip, venv' 2>/dev/null || missing+=(python3-venv)
    [ -n "${HAPAX_BINARY:-}" ] || need_mysql_client
    install_missing
    if [ -z "${HAPAX_BINARY:-}" ]; then
        cargo build --quiet --locked --features mysql --bin hapax
        HAPAX_BINARY=${CARGO_TARGET_DIR:-target}/debug/hapax
    fi
    export HAPAX_BINARY
}

missing=()
need cc gcc libc6-dev
need make make
need perl perl
