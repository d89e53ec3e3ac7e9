description: The node that holds a floating address is drained, and then the next holder reboots.
variables:
  address: null
  port: 80
  for: 10s
load:
  url: http://{address}:{port}/
steps:
  - wait: 3s
  - run: >-
      was=$(shoal node inspect -f '{{.Spec.Availability}}' {holder});
      for to in drain $was; do shoal node update --availability $to {holder}; sleep 5; done
    expect:
      - requests.success >= 99.5%
  - fault: reboot {holder}
    for: "{for}"
  - wait: 3s
expect:
  # The reboot ends the node's tasks without warning too, so the limit is that of node-rebooted.
  - requests.outage <= 5s
  - writes.lost == 0
