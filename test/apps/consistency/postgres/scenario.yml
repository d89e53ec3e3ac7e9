description: A promoted standby lacks the commits that did not wait for it.
compose: compose.yml
nodes: 1
setup:
  - { in: primary, run: psql -c 'create table if not exists numbers (n int)' }
  - { in: standby, run: psql -c 'table numbers' }
writes:
  in: [primary, standby]
  run: psql -c 'insert into numbers values ({value})'
  rate: 4
  read: { in: standby, run: psql -c 'table numbers', settle: 2s, within: 10s }
steps:
  - wait: 2s
  - fault: partition service:primary
    for: 3m
    until: checked
    checks: [{ in: standby, run: pg_ctl promote, after: 3s, timeout: 1m }]
expect: [faults.untested == 0]
