description: A client that retries after a lost response inserts its row twice, unless the value is a key.
compose: compose.yml
nodes: 1
writes:
  in: client
  # The sleep makes it likely that a reset falls between the commit and the end of the command.
  run: |
    until mariadb -h db -e 'insert ignore into app.numbers values ({value}); do sleep(1)'; do sleep 0.2; done
  rate: 10
  timeout: 30s
  read: { in: db, run: mariadb -S /mnt/socket -e 'select n from app.numbers', settle: 2s }
steps:
  - wait: 2s
  - { fault: reset service:client-service:db, for: 12s, flap: 1700ms }
expect: [writes.duplicated == 0, faults.untested == 0]
