#!/usr/bin/env bash
# Lints both recorders, runs them against a new PostgreSQL and a new Synod cluster on loopback, and checks the verdicts.
#
#   examples/recorders/test.sh target/release/synod
#
# Needs PostgreSQL's server, Go, and Python with venv. As root on Debian it installs those that are missing.
set -euo pipefail
synod=$(realpath "${1:?usage: $0 PATH-TO-SYNOD}")
cd "$(dirname "$0")"

PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1)
missing=()
command -v initdb >/dev/null || missing+=(postgresql)
command -v go >/dev/null || missing+=(golang-go)
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
if [ ${#missing[@]} -gt 0 ]; then
  [ "$(id -u)" = 0 ] || { echo "install these packages first: ${missing[*]}" >&2 && exit 2; }
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
  PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1)
fi

work=$(mktemp -d)
members=()
# PostgreSQL refuses to run as root.
as_owner() { (cd "$work" && if [ "$(id -u)" = 0 ]; then runuser -u nobody -- "$@"; else "$@"; fi); }
clean_up() {
  for member in "${members[@]}"; do kill -KILL "$member" && wait "$member" || true; done 2>/dev/null
  [ ! -e "$work/postgres/postmaster.pid" ] || as_owner pg_ctl stop -s -D postgres -m immediate
  rm -rf "$work"
}
trap clean_up EXIT
[ "$(id -u)" != 0 ] || chown nobody "$work"

fail() { echo "FAILED: $*" >&2 && exit 1; }
# expect holds|violated LEVEL HISTORY
expect() {
  local status=0 wanted=0
  [ "$1" = holds ] || wanted=1
  "$synod" check --require "$2" "$work/$3" >"$work/verdict" || status=$?
  [ $status = $wanted ] || fail "$3: expected \"$2 $1\", got exit status $status: $(cat "$work/verdict")"
  echo "$3: $2 $1"
}
# expect_outcomes HISTORY TYPE...
expect_outcomes() {
  for type in "${@:2}"; do
    grep -Eq "\"type\": ?\"$type\"" "$work/$1" || fail "$1: no operation of type $type"
  done
}

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install -q --disable-pip-version-check --no-compile 'psycopg[binary]~=3.3.0' 'ruff~=0.17.0' 'mypy~=2.5.0'
"$work/venv/bin/ruff" check --no-cache postgres_append.py
"$work/venv/bin/mypy" --strict --cache-dir /dev/null postgres_append.py
go vet etcd_register.go
[ -z "$(gofmt -l etcd_register.go)" ] || fail "run gofmt -w etcd_register.go"
go build -o "$work/etcd_register" etcd_register.go

read -ra ports < <(python3 -c '
import socket
listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(7)]
print(*(listener.getsockname()[1] for listener in listeners))')

as_owner initdb -D postgres -U postgres -A trust -E UTF8 --no-locale --no-sync >/dev/null
as_owner pg_ctl start -s -w -D postgres -l postgres.log -o "-h 127.0.0.1 -p ${ports[0]} -k ''"
database="host=127.0.0.1 port=${ports[0]} user=postgres"
append() { "$work/venv/bin/python" postgres_append.py "$@"; }
for isolation in read-committed repeatable-read; do
  append "$database" $isolation >"$work/$isolation"
done
# With three transactions at a time, PostgreSQL itself is not always serializable: see the README.
append "$database" serializable --clients 2 >"$work/serializable"
expect holds read-committed read-committed
expect violated snapshot-isolation read-committed
expect holds snapshot-isolation repeatable-read
expect violated serializable repeatable-read
expect holds serializable serializable

# Commits that take longer than the timeout take effect all the same: recording them as failures must break the history.
append "$database options='-c commit_delay=100000 -c commit_siblings=0'" serializable --timeout 0.09 --transactions 400 >"$work/slow-commits"
expect_outcomes slow-commits ok fail info
expect holds snapshot-isolation slow-commits
sed -E 's/"type": "info", "start": ([0-9]+)/"type": "fail", "start": \1, "end": \1/' "$work/slow-commits" >"$work/timeouts-as-failures"
expect violated read-committed timeouts-as-failures

url() { echo "http://127.0.0.1:${ports[$1]}"; }
for member in 1 2 3; do
  "$synod" serve --name $member --data-dir "$work/member-$member" --log-level error \
    --listen-client-urls "$(url $member)" --advertise-client-urls "$(url $member)" \
    --listen-peer-urls "$(url $((member + 3)))" --initial-advertise-peer-urls "$(url $((member + 3)))" \
    --initial-cluster "1=$(url 4),2=$(url 5),3=$(url 6)" &
  members+=($!)
done
wait_for() {
  for _ in $(seq 60); do
    "$synod" --endpoints "$(url "$1")" --command-timeout 1s put ready yes >/dev/null 2>&1 && return
    sleep 0.2
  done
  fail "member $1 does not accept writes"
}
register() {
  wait_for 1
  "$work/etcd_register" -endpoints "$(url 1),$(url 2),$(url 3)" -operations 2000 -clients 48 >"$work/$1"
}
wait_for 3
# Requests to a paused member time out, and a killed one refuses connections.
kill -STOP "${members[2]}"
register paused-member
expect_outcomes paused-member ok info
expect holds linearizable paused-member
{ kill -KILL "${members[2]}" && wait "${members[2]}" || true; } 2>/dev/null
unset 'members[2]'
register killed-member
expect_outcomes killed-member ok fail
expect holds linearizable killed-member
