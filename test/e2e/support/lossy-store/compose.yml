x-store: &store
  image: host
  user: root
  configs: [{ source: store, target: /run/store.py }]
services:
  db:
    <<: *store
    hostname: "store{{.Task.Slot}}"
    command: python3 /run/store.py db
  web:
    <<: *store
    command: python3 /run/store.py web
    ports: ["8080:8000"]
configs:
  store: { file: store.py }
