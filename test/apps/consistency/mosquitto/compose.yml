# Each broker has a subscriber that stores what it receives.
x-broker: &broker
  image: host
  user: root
  command:
    - sh
    - -c
    - |
      printf 'listener 1883\nallow_anonymous true\n%s\n' "$$BRIDGE" >/mnt/conf
      until mosquitto_sub -q 1 -t numbers >>/mnt/numbers; do sleep 1; done &
      exec /usr/sbin/mosquitto -c /mnt/conf
  tmpfs: [/mnt]
  deploy: { update_config: { monitor: 1s } }
services:
  hub: *broker
  edge:
    <<: *broker
    environment:
      BRIDGE: |
        connection hub
        address hub
        topic numbers both 1
        restart_timeout 2
        cleansession ${SETTING}
