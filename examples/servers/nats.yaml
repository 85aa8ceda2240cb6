# A JetStream stream with three replicas. It syncs every two minutes: try --nemesis power
# An argument sets the sync interval, such as `always`; that needs NATS 2.10.
workload: g-set
peer: '"nats://$ADDRESS:6222"'
start: |
  # Two nodes that dial each other at once may lose their first messages, so each dials only those before it.
  cat > nats.conf <<END
  server_name: $NODE
  listen: "$ADDRESS:4222"
  jetstream { store_dir: "$SYNOD_DATA_DIR" ${1:+, sync_interval: $1} }
  cluster { name: test, listen: "$ADDRESS:6222", routes: [$(echo $PEERS | cut -d, -f1-$NUMBER)] }
  END
  PATH=$PATH:/usr/sbin exec nats-server --config nats.conf
ready-port: 4222
client: python3 nats_client.py
