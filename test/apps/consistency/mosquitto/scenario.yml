description: Bridged brokers are eventually consistent, if the bridge's session outlives its connection.
compose: compose.yml
nodes: 1
setup:
  - { in: hub, run: mosquitto_pub -h edge -t numbers -m up && grep up /mnt/numbers }
  - { in: edge, run: mosquitto_pub -h hub -t numbers -m down && grep down /mnt/numbers }
writes:
  in: [hub, edge]
  run: mosquitto_pub -q 1 -t numbers -m {value}
  read: { run: cat /mnt/numbers, settle: 2s, within: 20s }
steps:
  - { fault: reset service:edge-service:hub, for: 6s }
expect: [replicas.diverged == 0, faults.untested == 0]
