#!/usr/bin/env bash
# test.sh SYNOD [FILTER]: runs the example servers under faults, and prints a table row for each experiment whose name
# matches. Fails if a result is not the expected one. JOBS runs share the machine; their reports stay in STORE if it is set.
# It needs etcd, redis-server, nats-server 2.10, and for the mutant a synod with the feature `mutants`.
set -euo pipefail
synod=${1:?the synod program} filter=${2:-}
here=$(dirname "$0") scratch=$(mktemp -d) failed=0
trap 'rm -rf "$scratch"' EXIT

# Prints the seconds and the result of one seed.
seed() {
  local start=$SECONDS result
  case $("$synod" test --json --store "${STORE:-$scratch}/$1-$2" --seed "${@:2}" 2>"$scratch/log-$2") in
    *'"valid":true'*) result=valid ;;
    *'"failure":"consistency"'*) result=violation ;;
    *) result=other; grep -E '^(Invalid|Unknown|synod test):' "$scratch/log-$2" | sed "s/^/$1, seed $2: /" >&2 ;;
  esac
  # etcd preallocates 128 MB on each node.
  rm -rf "${STORE:-$scratch}/$1-$2"/*/*/data
  # NATS sometimes cannot create its stream, before any fault: that seed starts again, at most three times.
  if [ $result = other ] && [ "${restarts:-0}" -lt 3 ] && grep -q 'not ready.*no suitable peers' "$scratch/log-$2"; then
    restarts=$((${restarts:-0} + 1)) seed "$@"
  else
    echo "$((SECONDS - start)) $result"
  fi
}
export -f seed
export synod scratch

# Arguments: name, expected result, in how many seeds, of how many, server, flags.
experiment() {
  [[ $1 =~ $filter ]] || return 0
  seq "$4" | xargs -P "${JOBS:-2}" -I{} bash -c 'seed "$@"' - "$1" {} --server "$here/$5.yaml" "${@:6}" >"$scratch/results"
  count() { grep -c "$1" "$scratch/results" || true; }
  echo "| $1 | $(count valid) | $(count violation) | $(count other) | $(sort -n "$scratch/results" | tail -n 1 | cut -d' ' -f1) s |"
  echo "$1: $2 in $(count "$2") of $4 seeds, expected in at least $3" >&2
  [ "$(count "$2")" -ge "$3" ] || failed=1
  [ "$2" = violation ] || [ "$(count violation)" = 0 ] || failed=1
}

power=(--nemesis power --time-limit 6 --nemesis-interval 3 --rate 30 --recovery-time 5)
all=(--nemesis all --time-limit 12 --rate 30 --recovery-time 30)
echo "| experiment | valid | violation | other | longest run |"
echo "|---|---:|---:|---:|---:|"
experiment etcd-no-fsync violation 9 10 etcd "${power[@]}" --key-count 10 -- --unsafe-no-fsync
experiment redis-sentinel violation 9 10 redis --nemesis partition --time-limit 30 --nemesis-interval 4 --rate 20
experiment nats-default violation 9 10 nats "${power[@]}" --recovery-time 15
# After a loss of power NATS may stay unavailable, and then the run has no verdict.
experiment nats-always valid 8 10 nats "${power[@]}" --recovery-time 20 -- always
experiment synod-mutant violation 1 10 synod "${power[@]}" --time-limit 8 --init-timeout 15 -- --mutant=log-confirms-unsynced
experiment etcd-all-faults valid 50 50 etcd "${all[@]}"
experiment synod-all-faults valid 50 50 synod "${all[@]}"
exit $failed
