description: A node loses its agent, tasks and networks, and starts again.
variables:
  target: "@worker"
  for: 20s
steps:
  - wait: 3s
  - fault: reboot {target}
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 15s
  - writes.lost == 0
