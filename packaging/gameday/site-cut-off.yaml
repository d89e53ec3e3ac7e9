description: A site loses its link to all other nodes, and serves its own clients.
variables:
  site: "@worker" # or a label, such as @zone=berlin
  for: 1m
steps:
  - wait: 3s
  - fault: partition {site}
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 10s
  - writes.lost == 0
