description: Followers are cut off, and the leader stays with the majority of the managers.
variables:
  for: 20s
steps:
  - wait: 3s
  - fault: partition @minority
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 10s
  - leader.changes == 0
  - writes.lost == 0
