description: A node loses a fifth of the packets that it sends.
variables:
  target: "@worker"
  loss: 20%
  for: 20s
steps:
  - wait: 3s
  - fault: loss {loss} {target}
    one-way: true
    for: "{for}"
  - wait: 3s
expect:
  - requests.success >= 95%
  - healed within 5s
  - nodes.down == 0
  - tasks.replaced == 0
  - writes.lost == 0
