# Each node runs Redis and a Sentinel. Replication is asynchronous: try --nemesis partition
workload: g-set
start: |
  first=${ADDRESSES%% *}
  # Both programs rewrite their files, so only the first start creates them.
  if [ ! -f redis.conf ]; then
    printf '%s\n' "bind $ADDRESS" "protected-mode no" | tee sentinel.conf > redis.conf
    printf '%s\n' "appendonly yes" "appendfsync always" "repl-diskless-sync-delay 0" "replica-announce-ip $ADDRESS" >> redis.conf
    [ $ADDRESS = $first ] || echo "replicaof $first 6379" >> redis.conf
    printf 'sentinel %s\n' "monitor main $first 6379 2" "down-after-milliseconds main 1000" \
      "failover-timeout main 2000" "announce-ip $ADDRESS" >> sentinel.conf
  fi
  # A Sentinel that starts before the replicas learns of them only ten seconds later.
  (sleep 1.5; exec redis-server ./sentinel.conf --sentinel) &
  exec redis-server ./redis.conf "$@"
ready-port: 26379
client: python3 redis_client.py
