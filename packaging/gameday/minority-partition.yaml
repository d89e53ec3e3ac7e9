description: The leader is cut off in a minority of the managers.
variables:
  for: 20s
steps:
  - wait: 3s
  - fault: partition @leader-minority
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 10s
  - writes.lost == 0
