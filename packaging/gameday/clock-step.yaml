description: The leader's clock jumps ahead and a worker's back, and then both return.
variables:
  step: 1h
  for: 20s
steps:
  - wait: 3s
  - faults:
      - fault: clock +{step} @leader
      - fault: clock -{step} @worker
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 99.9%
  - writes.success == 100%
  - healed within 3s
  - nodes.down == 0
  - leader.changes == 0
  - tasks.replaced == 0
  - writes.lost == 0
