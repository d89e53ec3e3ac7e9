description: The leader is cut off in a minority of the managers.
variables:
  for: 15s # after 20 s the tasks of the nodes that are cut off would be replaced
steps:
  - wait: 3s
  - fault: partition @leader-minority
    for: "{for}"
  - wait: 3s
expect:
  - requests.outage <= 5s
  - healed within 10s
  - tasks.replaced == 0
  - writes.lost == 0
