group: services
redundant: false
client:
  write: timeout 5 mosquitto_pub -h broker -q 1 --retain -t $KEY -m $VALUE
  read: timeout 5 mosquitto_sub -h broker -C 1 -t $KEY
  # A persistent session receives what was published while it was offline.
  verify: |
    mosquitto_sub -h broker -c -i $KEY -q 1 -t $KEY/queued -E
    mosquitto_pub -h broker -q 1 -t $KEY/queued -m $VALUE
    [ "$(mosquitto_sub -h broker -c -i $KEY -q 1 -t $KEY/queued -C 1)" = $VALUE ]
# Drops a listener that nobody uses.
goodUpdate:
  broker: { configs: [{ source: second, target: /mosquitto/config/mosquitto.conf }] }
badUpdate:
  broker: { command: mosquitto -c /etc/mosquitto.conf }
