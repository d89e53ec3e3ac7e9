# Sentinel stores its state in its configuration file, so that is written only once.
if [ ! -s /data/sentinel.conf ]; then
  until getent hosts redis1; do sleep 2; done
  cat >/data/sentinel.conf <<CONF
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel announce-ip $(hostname)
sentinel monitor main redis1 6379 2
sentinel down-after-milliseconds main 5000
sentinel failover-timeout main 15000
CONF
fi
exec redis-server /data/sentinel.conf --sentinel "$@"
