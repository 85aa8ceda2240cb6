#!/usr/bin/env bash
# Runs the example nodes under `synod test`, and prints a line for each. Fails if one ends with another verdict.
#   test.sh SYNOD bugs [FILTER]      each planted bug, until a seed finds it
#   test.sh SYNOD correct [FILTER]   each correct node, 100 seeds under all faults
set -euo pipefail
synod=${1:?the synod program} mode=${2:?bugs or correct} filter=${3:-}
here=$(dirname "$0") store=$(mktemp -d) runs=0 failed=0
trap 'rm -rf "$store"' EXIT

# Arguments: expected exit status, workload, node, faults, and the bug or further flags.
run() {
  [[ "$*" == *"$filter"* ]] || return 0
  local status=0 start=$SECONDS
  "$synod" test -w "$2" --bin "$here/$3.py" --nemesis "$4" --node-count 3 --concurrency 2n --rate 50 --time-limit 5 \
    --recovery-time 3 --seed 1 --seeds 100 --store "$store" "${@:5}" >"$store/output" || status=$?
  echo "$3 ${5:-} ($2, $4): $((SECONDS - start)) s; $(grep '^100 seeds' "$store/output" | sed 's/\. Seed.*//; s/ (--keep.*//')"
  grep '^Invalid' "$store/output" | cut -c1-120 | sed 's/^/  /' || true
  runs=$((runs + 1))
  # A seed is unknown if its faults let no write succeed.
  if [ "$1" = 0 ] && grep -qE '^100 seeds: 9[0-9] valid, 0 invalid, [0-9]+ unknown([^,]|$)' "$store/output"; then status=0; fi
  [ "$status" = "$1" ] || { failed=$((failed + 1)); tail -n 30 "$store/output"; }
}

# Raft needs time for several elections, and clients that are not all waiting for an isolated leader.
raft=(--time-limit=20 --nemesis-interval=3 --concurrency=6n --rate=30 --latency=10 --recovery-time=10 --jobs=1)

case $mode in
  bugs)
    run 1 broadcast broadcast partition forward-once
    run 1 broadcast broadcast kill ack-before-save
    run 1 pn-counter counter duplicate apply-twice
    run 1 g-counter counter reorder skip-gaps
    run 1 unique-ids unique_ids kill forget-restarts
    run 1 lin-kv paxos partition local-read
    run 1 lin-kv paxos kill forget-votes
    run 1 lin-kv lease pause trust-renewal --concurrency=30n
    run 1 kafka kafka none blind-append
    run 1 txn-list-append transactions none cached-read
    for bug in skip-previous-term commit-old-term commit-minority vote-any-log vote-twice obey-old-leader always-truncate \
      forget-log local-read; do
      run 1 lin-kv raft leader,kill,reorder $bug "${raft[@]}"
    done
    ;;
  correct)
    run 0 broadcast broadcast all
    run 0 pn-counter counter all
    run 0 unique-ids unique_ids all
    run 0 lin-kv paxos all --recovery-time=10
    run 0 lin-kv raft all,power "${raft[@]}" --jobs=4
    run 0 lin-kv lease all
    run 0 kafka kafka all
    run 0 txn-list-append transactions all
    ;;
  *) echo "unknown mode $mode; use bugs or correct" >&2; exit 2 ;;
esac
echo "$((runs - failed)) of $runs as expected"
[ $failed = 0 ]
