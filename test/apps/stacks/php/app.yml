group: services
redundant: false
client:
  write: |
    [ "$(curl -fsSm5 -d key=$KEY -d value=$VALUE nginx)" = $VALUE ]
  read: curl -fsSm5 "nginx/?key=$KEY"
  verify: |
    [ "$(curl -fsSm5 nginx/$KEY)" = $VALUE ]
    [ "$(curl -fsSm5 nginx)" = "release $RELEASE" ]
goodUpdate:
  php: { environment: { RELEASE: "2" } }
  nginx: { environment: { TZ: UTC } }
badUpdate:
  php: { command: php-fpm --fpm-config /etc/missing.conf }
