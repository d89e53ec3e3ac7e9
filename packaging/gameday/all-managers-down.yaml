description: The agents of all managers crash, while the workers go on serving.
variables:
  for: 20s
steps:
  - wait: 3s
  - fault: kill @managers
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 99.9%
  - healed within 15s
  - tasks.replaced == 0
  - writes.lost == 0
