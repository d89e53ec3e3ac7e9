description: Each flush of the managers' disks is slow.
variables:
  target: "@managers"
  latency: 200ms
  for: 20s
steps:
  - wait: 3s
  - fault: disk-slow {latency} {target}
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 99.9%
  - writes.success == 100%
  - healed within 3s
  - leader.changes == 0
  - tasks.replaced == 0
  - writes.lost == 0
