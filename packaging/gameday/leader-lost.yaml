description: The leader's agent crashes and returns.
variables:
  for: 15s
steps:
  - wait: 3s
  - fault: kill @leader
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 99.9%
  - healed within 10s
  - tasks.replaced == 0
  - writes.lost == 0
