# Follows the master that the sentinels have elected.
find_master() {
  for sentinel in sentinel1 sentinel2 sentinel3; do
    timeout 3 redis-cli -h $sentinel -p 26379 sentinel get-master-addr-by-name main | grep '^redis' && return
  done
}
until master=$(find_master); do sleep 2; done
[ "$master" = "$(hostname)" ] || set -- "$@" --replicaof "$master" 6379
exec redis-server --protected-mode no --replica-announce-ip "$(hostname)" "$@"
