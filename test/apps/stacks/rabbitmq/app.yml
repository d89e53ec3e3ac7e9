group: clusters
redundant: true
client:
  # Each key is a quorum queue. Reads do not acknowledge its message, so the broker requeues it.
  functions: |
    on() {
      timeout 6 python3 -c "import amqp
    with amqp.Connection('$1', connect_timeout=2, confirm_publish=True) as c: ch = c.channel(); $2"
    }
    any() { on rabbit1 "$1" || on rabbit2 "$1" || on rabbit3 "$1"; }
    get="print(ch.basic_get('$KEY').body)"
  write: |
    # A queue has replicas only on the members that had joined when it was declared.
    [ -e /tmp/formed ] || { for n in 1 2 3; do on rabbit$n pass; done; touch /tmp/formed; }
    any "ch.queue_declare('$KEY', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'}); \
      ch.basic_publish(amqp.Message('$VALUE', delivery_mode=2), routing_key='$KEY')"
  read: any "$get"
  verify: for n in 1 2 3; do [ "$(on rabbit$n "$get")" = $VALUE ]; done
goodUpdate:
  rabbit: { environment: { RABBITMQ_DISTRIBUTION_BUFFER_SIZE: "192000" } }
badUpdate:
  rabbit: { configs: [{ source: broken, target: /etc/rabbitmq/conf.d/20-cluster.conf }] }
