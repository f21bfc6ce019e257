# Sourced after packages.sh: a private PostgreSQL and a private MariaDB on free loopback ports, in a temporary
# folder that goes when the script ends. Other servers on the machine are left alone.

newest_postgres() { ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -V | tail -n 1; }

need_servers() {
    [ -n "$(newest_postgres)" ] || missing+=(postgresql)
    need mariadb-install-db mariadb-server
    [ -x /usr/sbin/mariadbd ] || missing+=(mariadb-server)
}

# The servers refuse to run as root.
as_user() { # as_user USER COMMAND…
    local user=$1
    shift
    if [ "$(id -u)" -eq 0 ]; then
        cd "$folder" && exec setpriv --reuid "$user" --regid "$user" --init-groups -- "$@"
    else
        exec "$@"
    fi
}
mysql=
stop_mysql() {
    [ -z "$mysql" ] || { kill -KILL "$mysql" && wait "$mysql"; } 2>/dev/null || true
    mysql=
}
clean_up() {
    (as_user postgres "$postgres/pg_ctl" -D "$folder/postgres" -m immediate stop) \
        >/dev/null 2>&1 || true
    stop_mysql
    rm -rf "$folder"
}

free_port() {
    python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'
}

# Starts both servers. Sets TEST_POSTGRES_URL and the variables of start_mysql. TEST_POSTGRES_BIN
# (a folder), TEST_MYSQL_SERVER and TEST_MYSQL_INSTALL select programs other than Debian's.
start_servers() {
    folder=$(mktemp -d)
    export TEST_POSTGRES_BIN=${TEST_POSTGRES_BIN:-$(newest_postgres)}
    postgres=$TEST_POSTGRES_BIN
    trap clean_up EXIT
    mkdir "$folder/postgres"
    chmod 755 "$folder"
    [ "$(id -u)" -ne 0 ] || chown postgres "$folder/postgres"
    (as_user postgres "$postgres/initdb" -D "$folder/postgres" -U hapax --auth=trust --encoding=UTF8 \
        --locale=C.UTF-8) >/dev/null
    port=$(free_port)
    (as_user postgres "$postgres/pg_ctl" -D "$folder/postgres" -w -l "$folder/postgres/log" start \
        -o "-p $port -k $folder/postgres -c listen_addresses=127.0.0.1 -c max_connections=200") >/dev/null
    export TEST_POSTGRES_URL="postgres://hapax@127.0.0.1:$port/postgres"

    start_mysql "${TEST_MYSQL_SERVER:-/usr/sbin/mariadbd}" "${TEST_MYSQL_INSTALL:-}"
}

mysql_version() { # mysql_version SERVER
    "$1" --no-defaults --version | sed 's/.* Ver //; s/ for .*//'
}

# Writes FOLDER/server, which runs a MySQL binary with the options that every test server needs.
# The caller's options come last, so a test can override these.
wrap_mysqld() { # wrap_mysqld FOLDER MYSQLD
    local program base part
    program=$(realpath "$(command -v "$2")")
    base=${program%/*/*}
    # The mysql user may have no access to the installation, as in a checkout below /root.
    if ! (as_user mysql sh -c '"$0" --no-defaults --version' "$program") >/dev/null 2>&1; then
        mkdir "$1/copy" "$1/copy/bin"
        cp "$program" "$1/copy/bin/mysqld"
        for part in lib share; do [ ! -d "$base/$part" ] || cp -RH "$base/$part" "$1/copy"; done
        chmod -R a+rX "$1/copy"
        base=$1/copy program=$1/copy/bin/mysqld
    fi
    # The X plugin would listen on a fixed port.
    local options=(--basedir="$base" --loose-mysqlx=OFF --secure-file-priv=NULL)
    # conda-forge's 5.7 does not find its error messages without this.
    [ ! -d "$base/share/mysql/english" ] || options+=(--lc-messages-dir="$base/share/mysql")
    cat >"$1/server" <<END
#!/usr/bin/env bash
[ "\$1" != --no-defaults ] || shift
exec ${program@Q} --no-defaults ${options[*]@Q} "\$@"
END
    chmod 755 "$1/server"
}

fail_with_log() { # fail_with_log MESSAGE LOG
    echo "$1; its log ends with:" >&2
    tail -n 20 "$2" >&2
    exit 1
}

# Starts an empty MySQL or MariaDB server in place of the previous one. INSTALL is a program that
# creates the data directory. Sets TEST_MYSQL_URL and, for tests that start their own server,
# TEST_MYSQL_SERVER and TEST_MYSQL_DATA (a fresh data directory to copy).
start_mysql() { # start_mysql SERVER [INSTALL]
    local home=$folder/mysql log=$folder/mysql.log install version port
    version=$(mysql_version "$1")
    stop_mysql
    rm -rf "$home"
    mkdir "$home" "$home/tmp"
    [ "$(id -u)" -ne 0 ] || chown mysql "$home" "$home/tmp"
    export TEST_MYSQL_SERVER=$1 TEST_MYSQL_DATA=$home/new
    if [ -n "${2:-}" ]; then
        install=("$2")
    elif [[ $version == *MariaDB* ]]; then
        install=(mariadb-install-db --no-defaults --skip-test-db
            --auth-root-authentication-method=normal)
    else
        wrap_mysqld "$home" "$1"
        TEST_MYSQL_SERVER=$home/server
        install=("$home/server" --initialize-insecure)
    fi
    # At startup MariaDB deletes the temporary tables in its tmpdir, even those of another server.
    (as_user mysql "${install[@]}" --datadir="$home/new" --tmpdir="$home/tmp") >"$log" 2>&1 ||
        fail_with_log "$1 could not create its data directory" "$log"
    cp -a "$home/new" "$home/data"
    # Without this file each copy generates its own server UUID, which replication requires.
    rm -f "$home/new/auto.cnf"
    port=$(free_port)
    (as_user mysql "$TEST_MYSQL_SERVER" --no-defaults --datadir="$home/data" --tmpdir="$home/tmp" \
        --port="$port" --bind-address=127.0.0.1 --socket="$home/socket" --skip-log-bin \
        --max-connections=200) >"$log" 2>&1 &
    mysql=$!
    local deadline=$((SECONDS + 120))
    until (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do
        kill -0 "$mysql" 2>/dev/null || fail_with_log "$1 exited during startup" "$log"
        [ "$SECONDS" -lt "$deadline" ] || fail_with_log "$1 did not start within 120 s" "$log"
        sleep 0.1
    done
    export TEST_MYSQL_URL="mysql://root@127.0.0.1:$port/mysql"
}
