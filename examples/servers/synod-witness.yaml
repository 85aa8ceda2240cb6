# Two members of Synod, and their witness as the third node, so that every fault hits the witness too.
# `tests/witness seeds` sets WITNESS_COMMAND to put an S3 server in its place.
workload: lin-kv
peer: $NODE=http://$ADDRESS:2380
start: |
  if [ $NODE = n3 ]; then
    [ -z "$WITNESS_COMMAND" ] || eval "exec $WITNESS_COMMAND"
    exec "$SYNOD" witness --data-dir data --listen-url http://$ADDRESS:2379
  fi
  exec "$SYNOD" serve --name $NODE --data-dir data --initial-cluster ${PEERS%,*} --witness-url http://n3:2379 \
    --listen-peer-urls http://$ADDRESS:2380 --initial-advertise-peer-urls http://$ADDRESS:2380 \
    --listen-client-urls http://$ADDRESS:2379 --advertise-client-urls http://$ADDRESS:2379 "$@"
ready-port: 2379
# The load begins when the witness is in use. A restarted member does not wait for that.
ready-command: |
  if [ $NODE != n3 ] && [ ! -e "$SYNOD_DATA_DIR/protected" ]; then
    sleep 0.5
    "$SYNOD" status --endpoints $ADDRESS:2379 | grep 'witness: OK' && touch "$SYNOD_DATA_DIR/protected"
  fi
# The witness has no data, so its clients call the first member.
client: |
  [ $NODE != n3 ] || ADDRESS=${ADDRESSES%% *}
  exec python3 etcd_client.py
fatal-log: is repaired from its peers|a damaged object|failed the race test
