group: clusters
redundant: true
client:
  functions: ctl() { etcdctl --endpoints "${member:-etcd1:2379,etcd2:2379,etcd3:2379}" "$@"; }
  write: ctl put $KEY $VALUE
  read: ctl get --print-value-only $KEY
  verify: for member in etcd{1,2,3}:2379; do [ "$(ctl get --print-value-only $KEY)" = $VALUE ]; done
goodUpdate:
  etcd: { environment: { ETCD_SNAPSHOT_COUNT: "5000" } }
badUpdate:
  etcd: { environment: { ETCD_ELECTION_TIMEOUT: "1" } }
