# A JetStream stream with three replicas. It syncs every two minutes: try --nemesis power
# An argument sets the sync interval, such as `always`; that needs NATS 2.10.
workload: g-set
peer: '"nats://$ADDRESS:6222"'
start: |
  # New nodes sometimes find "no suitable peers" for a stream, more often if they start together; run the test again then.
  [ -e nats.conf ] || sleep $((2 * (${NODE#n} - 1)))
  cat > nats.conf <<END
  server_name: $NODE
  listen: "$ADDRESS:4222"
  jetstream { store_dir: "$SYNOD_DATA_DIR" ${1:+, sync_interval: $1} }
  cluster { name: test, listen: "$ADDRESS:6222", routes: [$PEERS] }
  END
  PATH=$PATH:/usr/sbin exec nats-server --config nats.conf
ready-port: 4222
client: python3 nats_client.py
