description: A restarted replica serves an empty data set until it has synchronized.
compose: compose.yml
nodes: 1
setup:
  - { in: replica, run: redis-cli info replication | grep link_status:up }
writes:
  in: primary
  run: redis-cli -e sadd numbers {value}
  read: { in: [primary, replica], run: redis-cli -e smembers numbers, settle: 2s }
steps:
  - wait: 4s
  - { fault: kill service:replica, for: 2s }
expect: [writes.reappeared == 0, replicas.diverged == 0, faults.untested == 0]
