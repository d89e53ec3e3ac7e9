description: Followers are cut off, and the leader stays with the majority of the managers.
variables:
  for: 15s # after 20 s the tasks of the nodes that are cut off would be replaced
steps:
  - wait: 3s
  - fault: partition @minority
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 10s
  - leader.changes == 0
  - tasks.replaced == 0
  - writes.lost == 0
