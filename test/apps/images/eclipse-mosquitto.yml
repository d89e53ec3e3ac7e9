needs: [/usr/sbin/mosquitto, /usr/bin/mosquitto_sub]
build: |
  add_user mosquitto 1883 /mosquitto/data
  mkdir mosquitto/config
changes: [EXPOSE 1883, 'CMD ["/usr/sbin/mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]']
