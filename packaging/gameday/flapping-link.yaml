description: The link between two nodes fails and returns every two seconds.
variables:
  link: "@worker|@leader"
  for: 22s
steps:
  - wait: 3s
  - fault: partition {link}
    flap: 2s
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 95%
  - healed within 5s
  - nodes.down == 0
  - tasks.replaced == 0
  - writes.lost == 0
