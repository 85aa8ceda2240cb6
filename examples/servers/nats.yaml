# A JetStream stream with three replicas. It syncs every two minutes: try --nemesis power
# An argument sets the sync interval, such as `always`; that needs NATS 2.10.
# About one start in four ends with "no suitable peers for placement"; run the test again then.
workload: g-set
peer: '"nats://$ADDRESS:6222"'
start: |
  cat > nats.conf <<END
  server_name: $NODE
  listen: "$ADDRESS:4222"
  jetstream { store_dir: "$SYNOD_DATA_DIR" ${1:+, sync_interval: $1} }
  cluster { name: test, listen: "$ADDRESS:6222", routes: [$PEERS] }
  END
  PATH=$PATH:/usr/sbin exec nats-server --config nats.conf
ready-port: 4222
client: python3 nats_client.py
