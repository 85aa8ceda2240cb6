# Flags after -- go to etcd: try --nemesis power -- --unsafe-no-fsync
workload: lin-kv
peer: $NODE=http://$ADDRESS:2380
start: >
  etcd --name $NODE --data-dir data --initial-cluster $PEERS
  --listen-peer-urls http://$ADDRESS:2380 --initial-advertise-peer-urls http://$ADDRESS:2380
  --listen-client-urls http://$ADDRESS:2379 --advertise-client-urls http://$ADDRESS:2379 "$@"
ready-log: ready to serve client requests
# For the client in Go, run `go build -C go-client` and set ETCD_CLIENT=go-client/go-client.
client: ${ETCD_CLIENT:-python3 etcd_client.py}
