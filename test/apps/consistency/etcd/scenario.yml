description: An isolated member serves serializable reads from its own state. Each member is a service.
compose: compose.yml
nodes: 1
variables:
  leader:
    in: &members [etcd1, etcd2, etcd3]
    run: etcdctl endpoint status | grep -q 'B, true' && hostname
    within: 2m
writes:
  in: *members
  run: etcdctl put n/{value} {value}
  rate: 3
  read: { run: "etcdctl get --prefix n/ --consistency=$CONSISTENCY", rate: 0.5, settle: 2s }
steps:
  - fault: partition task:{leader}
    topology: isolate
    for: 3m
    until: checked
    checks:
      - { in: *members, side: other, run: etcdctl put probe x, within: 1m }
      - { in: *members, side: first, run: etcdctl put probe x, must: fail, after: 2s }
expect: [reads.stale == 0, replicas.diverged == 0, writes.duplicated == 0, faults.untested == 0]
