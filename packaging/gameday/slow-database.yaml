description: The database of your application becomes slow, loses packets, and is cut off.
variables:
  client: web
  database: db
  port: 8080
  delay: 100ms
  for: 15s
load:
  url: "http://{node}:{port}/"
  service: "{client}"
steps:
  - wait: 3s
  - fault: delay {delay} service:{client}-service:{database}
    for: "{for}"
    expect: [requests.success >= 99%]
  - fault: loss 5% service:{client}-service:{database}
    for: "{for}"
    expect: [requests.success >= 95%]
  - fault: partition service:{client}-service:{database}
    for: "{for}"
  - wait: 3s
expect:
  - healed within 10s
  - tasks.replaced == 0
