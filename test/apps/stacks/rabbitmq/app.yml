group: clusters
redundant: true
client:
  # Reads do not acknowledge the quorum queue's messages, so the broker requeues them.
  functions: |
    on() {
      getent hosts $1 >&2 && python3 -c "import amqp, signal; signal.alarm(10)
    with amqp.Connection('$1', confirm_publish=True) as c: ch = c.channel(); $2"
    }
    any() { on rabbit1 "$1" || on rabbit2 "$1" || on rabbit3 "$1"; }
    get="print(next(m.body for m in iter(lambda: ch.basic_get('jobs'), None) if m.message_id == '$KEY'))"
  write: |
    # A queue has replicas only on the members that had joined when it was declared.
    [ -e /tmp/formed ] || { for n in 1 2 3; do : </dev/tcp/rabbit$n/5672; done; touch /tmp/formed; }
    any "ch.queue_declare('jobs', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'}); \
      ch.basic_publish(amqp.Message('$VALUE', message_id='$KEY', delivery_mode=2), routing_key='jobs')"
  read: any "$get"
  verify: for n in 1 2 3; do [ "$(on rabbit$n "$get")" = $VALUE ]; done
goodUpdate:
  rabbit: { environment: { RABBITMQ_DISTRIBUTION_BUFFER_SIZE: "192000" } }
badUpdate:
  rabbit: { configs: [{ source: broken, target: /etc/rabbitmq/conf.d/20-cluster.conf }] }
