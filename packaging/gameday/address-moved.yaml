description: The node that holds a floating address is drained, and then the next holder reboots.
variables:
  address: null
  port: 80
  for: 10s
load:
  url: http://{address}:{port}/
steps:
  - wait: 3s
  - run: |
      find_holder() { shoal address ls --quiet "$(echo '{address}' | tr -d '[]')" | head -n 1; }
      holder=$(find_holder)
      before=$(shoal node inspect --format '{{.Spec.Availability}}' "$holder")
      shoal node update --availability drain "$holder"
      for second in $(seq 20); do [ "$(find_holder)" = "$holder" ] || break; sleep 1; done
      shoal node update --availability "$before" "$holder"
      [ "$(find_holder)" != "$holder" ]
    expect:
      - requests.failed == 0
  - run: |
      holder=$(shoal address ls --quiet "$(echo '{address}' | tr -d '[]')" | head -n 1)
      shoal fault add reboot "$holder" --for {for}
      sleep 3
  - wait: 3s
expect:
  - requests.outage <= 1.5s
  - writes.lost == 0
