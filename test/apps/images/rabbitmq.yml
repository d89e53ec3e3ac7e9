needs: [/usr/lib/rabbitmq/bin/rabbitmq-server, /usr/lib/python3/dist-packages/amqp]
build: |
  add_user rabbitmq 999 /var/lib/rabbitmq
  install -d -o 999 -g 999 etc/rabbitmq etc/rabbitmq/conf.d var/log/rabbitmq
  printf '%s\n' 'loopback_users.guest = false' 'log.console = true' >etc/rabbitmq/conf.d/10-defaults.conf
entrypoint: |
  PATH=/usr/lib/rabbitmq/bin:$PATH
  exec setpriv --reuid 999 --regid 999 --clear-groups "$@"
changes:
  - ENV HOME=/var/lib/rabbitmq LANG=C.UTF-8
  - VOLUME /var/lib/rabbitmq
  - EXPOSE 4369 5671 5672 25672
  - CMD ["rabbitmq-server"]
