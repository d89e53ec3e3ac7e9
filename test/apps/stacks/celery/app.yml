group: services
redundant: true
client:
  functions: |
    run() { python3 -c "import celery; app = celery.Celery(broker='redis://redis', backend='redis://redis'); print($1)"; }
    result() { redis-cli -h redis get celery-task-meta-$KEY | grep -oP '"result": "\K[^"]*'; }
  write: run "app.send_task('tasks.process', ['$VALUE'], task_id='$KEY').get(10)"
  read: result | cut -d/ -f1
  verify: |
    [ "$(result)" = $VALUE/$RELEASE ]
    [ "$(run 'len(app.control.ping(timeout=5, limit=2))')" = 2 ]
goodUpdate:
  worker: { environment: { RELEASE: "2" } }
badUpdate:
  worker: { command: celery -A renamed worker }
