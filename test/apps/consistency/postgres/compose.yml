x-member: &member
  image: host
  user: postgres
  environment: { PATH: "/usr/lib/postgresql/15/bin:/usr/bin:/bin", PGDATA: /mnt/data, PGHOST: /mnt }
  tmpfs: ["/mnt:mode=1777"]
  deploy: { update_config: { monitor: 1s } }
services:
  primary:
    <<: *member
    command:
      - sh
      - -ec
      - |
        initdb --no-sync --auth trust
        echo host replication all all trust >>/mnt/data/pg_hba.conf
        exec postgres -k /mnt -h '*' -c synchronous_standby_names='*' -c synchronous_commit=${SETTING}
  standby:
    <<: *member
    command:
      - sh
      - -ec
      - |
        until pg_basebackup -h primary -D /mnt/data -R --checkpoint fast; do sleep 1; done
        exec postgres -k /mnt
