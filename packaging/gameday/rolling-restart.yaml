description: The agents restart one after another, as in an upgrade.
variables:
  nodes: "@all"
  for: 500ms
steps:
  - wait: 3s
  - each: "{nodes}"
    fault: stop {node}
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 99.9%
  - healed within 10s
  - tasks.replaced == 0
  - writes.lost == 0
