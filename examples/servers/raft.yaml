# The Raft node of ../nodes as a server. With the argument `local-read`, a leader that is cut off keeps answering reads:
# try --nemesis partition local-read
workload: lin-kv
start: exec env ELECTION_SECONDS=1 python3 "$HERE/raft_server.py" "$@"
ready-port: 7000
client: python3 sqlite_client.py
