x-member: &member
  image: host
  user: root
  tmpfs: [/mnt]
  deploy: { restart_policy: { delay: 1s }, update_config: { monitor: 1s } }
services:
  primary:
    <<: *member
    command: redis-server --dir /mnt --protected-mode no --repl-diskless-sync-delay 10
  replica:
    <<: *member
    command: redis-server --dir /mnt --replicaof primary 6379 --replica-serve-stale-data ${SETTING}
