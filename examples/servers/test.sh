#!/usr/bin/env bash
# test.sh SYNOD [ROW [SEEDS]]: runs the example servers under faults, and prints a table row for each experiment whose name
# matches the regular expression ROW. SEEDS replaces each experiment's number of seeds. Fails if too few runs end as expected.
#
# JOBS runs share the machine (default 4). The runs that do not end as expected are kept in STORE (default: a new temporary
# directory). The rows need PostgreSQL, libfaketime, etcd, redis-server or nats-server 2.10, and synod-mutant needs a synod
# with the feature `mutants`.
set -euo pipefail
synod=${1:?usage: test.sh SYNOD [ROW [SEEDS]]}
filter=${2:-}
wanted_seeds=${3:-}
here=$(dirname "$0")
store=${STORE:-$(mktemp -d)}
mkdir -p "$store"
trap 'rmdir "$store" 2>/dev/null || true' EXIT
rows=0
failed=0

# A version manager's wrapper would cost more CPU time than the client that it starts.
PATH=$(dirname "$(python3 -c 'import sys; print(sys.executable)')"):$PATH

# is_expected EXPECTATION VERDICT DIRECTORY: whether a run has ended as its row expects.
is_expected() {
  local history=$3/latest/history.jsonl
  case $1 in
    valid | invalid) [ "$2" = "$1" ] ;;
    violation) grep -q '"failure": "consistency"' "$3/latest/results.json" ;;
    loss) [ "$2" = invalid ] && grep -q '"lost": [1-9]' "$3/latest/results.json" ;;
    # level:A says that the history satisfies level A, and level:A:B that it also violates level B.
    level:*)
      local satisfied violated status=0
      IFS=: read -r _ satisfied violated <<<"$1"
      [ "$2" != unknown ] && "$synod" check --require "$satisfied" "$history" >"$3/levels" || return 1
      [ -n "$violated" ] || return 0
      "$synod" check --require "$violated" "$history" >/dev/null || status=$?
      [ $status = 1 ]
      ;;
  esac
}

# run_seed ROW EXPECTATION SEED FLAGS...: prints the seconds, the verdict, and whether that was expected.
run_seed() {
  local directory=$store/$1-$3 start=$SECONDS status=0 verdict
  rm -rf "$directory"
  mkdir "$directory"
  "$synod" test --store "$directory" --seed "${@:3}" >"$directory/report" 2>&1 || status=$?
  case $status in
    0) verdict=valid ;;
    1) verdict=invalid ;;
    3) verdict=unknown ;;
    *) verdict=error ;;
  esac
  # NATS sometimes cannot create its stream, before any fault: that seed starts again, at most three times.
  if [ $verdict = error ] && [ "${restarts:-0}" -lt 3 ] && grep -q 'not ready.*no suitable peers' "$directory/report"; then
    restarts=$((${restarts:-0} + 1)) run_seed "$@"
  elif [ $verdict != error ] && is_expected "$2" $verdict "$directory"; then
    rm -rf "$directory"
    echo "$((SECONDS - start)) $verdict expected"
  else
    echo "$1, seed $3, kept in $directory: $(grep -m 1 -E '^(Valid|Invalid|Unknown|synod test):' "$directory/report")" >&2
    echo "$((SECONDS - start)) $verdict surprise"
  fi
}
export -f is_expected run_seed
export synod store

# row NAME EXPECTATION PERCENT SEEDS SERVER FLAGS...: at least PERCENT of the seeds must end as expected.
row() {
  [[ $1 =~ $filter ]] || return 0
  local seeds=${wanted_seeds:-$4} results
  local needed=$(((seeds * $3 + 99) / 100))
  results=$(seq "$seeds" | xargs -P "${JOBS:-4}" -I{} bash -c 'run_seed "$@"' - "$1" "$2" {} --server "$here/$5.yaml" "${@:6}")
  count() { grep -cw "$1" <<<"$results" || true; }
  local longest
  longest=$(sort -n <<<"$results" | tail -n 1 | cut -d' ' -f1)
  echo "| $1 | $(count valid) | $(count invalid) | $(count unknown) | $(count error) | $(count expected) of $seeds | $longest s |"
  echo "$1: expected in $(count expected) of $seeds seeds; $needed are needed" >&2
  rows=$((rows + 1))
  [ "$(count expected)" -ge $needed ] || failed=1
  # A correct server must never be accused.
  [ "$2" != valid ] || [ "$(count invalid)" = 0 ] || failed=1
}

isolation=default_transaction_isolation
power=(--nemesis power --time-limit 6 --nemesis-interval 3 --rate 30 --recovery-time 5)
all=(--nemesis all --time-limit 12 --rate 30 --recovery-time 30)
echo "| experiment | valid | invalid | unknown | could not run | as expected | longest run |"
echo "|---|---:|---:|---:|---:|---:|---:|"
row postgres-read-committed level:read-committed:snapshot-isolation 90 10 postgres -- -c "$isolation=read committed"
row postgres-repeatable-read level:snapshot-isolation:serializable 90 10 postgres -- -c "$isolation=repeatable read"
row postgres-serializable level:serializable 90 10 postgres -- -c "$isolation=serializable"
row postgres-async-commit violation 90 10 postgres -w g-set --nemesis power -- -c synchronous_commit=off
row postgres-lost-commits loss 100 10 postgres --consistency-models read-committed --nemesis power -- -c synchronous_commit=off
row postgres-session-snapshots valid 100 10 postgres --consistency-models strong-session-snapshot-isolation --time-limit 20 \
  --nemesis power -- -c "$isolation=repeatable read"
row postgres-failover violation 90 10 postgres-standbys --nemesis failover
row postgres-standbys valid 90 10 postgres-standbys --time-limit 20 --rate 30 \
  --nemesis partition,kill,pause,loss,duplicate,reorder,leader,power,slow-disk
row sqlite-extra valid 90 10 sqlite --time-limit 15 --rate 30 --recovery-time 2 \
  --nemesis kill,pause,power,startup-power,slow-disk,disk-error,disk-full -- EXTRA
row lock-wall-clock violation 90 10 lock --nemesis clock
row lock-monotonic valid 100 5 lock --nemesis clock --time-limit 12 --recovery-time 2 -- monotonic
row raft-local-read violation 100 10 raft --nemesis partition local-read
row raft-correct valid 90 10 raft --nemesis partition --time-limit 20
# A power loss may spare the unsynced data of a majority, so the rows that expect a loss run long enough for several.
# Without syncs, etcd may also lose parts of its database on all members. Then none starts again, and the crash is the finding.
row etcd-no-fsync invalid 90 10 etcd "${power[@]}" --time-limit 25 --key-count 10 -- --unsafe-no-fsync
row etcd-all-faults valid 100 10 etcd "${all[@]}"
row redis-sentinel violation 90 10 redis --nemesis partition --time-limit 30 --nemesis-interval 4 --rate 20
row nats-default violation 90 10 nats "${power[@]}" --time-limit 30 --recovery-time 15
# After a loss of power NATS may stay unavailable, and then the run has no verdict.
row nats-always valid 80 10 nats "${power[@]}" --recovery-time 20 -- always
# The mutant may notice its own loss, and repair it or refuse to serve. Then the line in its log is the finding, not the history.
row synod-mutant invalid 90 10 synod --nemesis power -- --mutant=log-confirms-unsynced
row synod-all-faults valid 100 50 synod "${all[@]}"
if [ $rows = 0 ]; then
  echo "no row matches $filter" >&2
  exit 2
fi
exit $failed
