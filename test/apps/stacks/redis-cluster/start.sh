# Joins the cluster on the first start only. Afterwards Redis finds its peers by the addresses in nodes.conf.
retry() { until "$@"; do sleep 1; done; }
meet() { redis-cli -e cluster meet "$(getent hosts tasks.redis1 | cut -d ' ' -f 1)" 6379; }
replicate() { redis-cli -e cluster replicate "$(redis-cli -h "$MASTER" cluster myid)"; }
join() {
  retry meet
  if [ -n "$MASTER" ]; then retry replicate; else retry redis-cli -e cluster addslotsrange $SLOTS; fi
}
[ -e nodes.conf ] || (join &)
exec redis-server --cluster-enabled yes --cluster-node-timeout 5000 --cluster-allow-replica-migration no \
  --appendonly yes --protected-mode no "$@"
