# Prints each MQTT message, and an HTTP reading every second.
trap exit TERM

# After a gateway failover, a connection is reset only when the client sends. A subscriber rarely sends, so its
# keepalive interval determines how soon it reconnects.
while true; do
  mosquitto_sub -h "$BROKER" -t 'sensors/#' -k 5 -F 'mqtt %t %p'
  sleep 1
done &

while true; do
  reading=$(timeout 2 wget -qO- "$METER") && echo "http $reading"
  sleep 1
done
