description: With synchronous=normal, a commit to the write-ahead log does not survive a power failure.
compose: compose.yml
nodes: 2
writes:
  in: db
  run: sqlite3 /mnt/db "pragma synchronous = $SYNCHRONOUS" 'insert into numbers values ({value})'
  read: { run: sqlite3 /mnt/db 'select n from numbers', settle: 2s, within: 5s }
steps:
  - wait: 3s
  - { fault: reboot node2, unsynced: drop, for: 15s }
expect: [faults.untested == 0]
