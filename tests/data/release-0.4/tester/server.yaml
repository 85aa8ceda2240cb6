# Every key that a server file can have in release 0.4.
workload: g-set
nodes: 1
start: python3 "$HERE/fixtures/set_server.py" & echo started; wait
client: python3 fixtures/set_server.py client
ready-port: 7400
ready-log: started
ready-command: test -e "$SYNOD_DATA_DIR/elements"
peer: $NODE=$ADDRESS
may-exit: false
client-processes: 2
fatal-log: '^PANIC \d+|checksum mismatch'
faults:
  mark:
    run: touch marked
    undo: mv marked unmarked
    target: all
  upgrade:
    stop: true
    run: touch upgraded
