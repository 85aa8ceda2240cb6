# In release 0.5, `fatal-log` can be a list. The second pattern matches the server's first line.
workload: g-set
nodes: 1
start: python3 "$HERE/fixtures/set_server.py" & echo started; wait
client: python3 fixtures/set_server.py client
ready-port: 7400
fatal-log:
  - '(?i)assertion failed|checksum mismatch'
  - '^started'
