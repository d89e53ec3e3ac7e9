group: services
redundant: true
client:
  write: curl -fsSm5 -d value=$VALUE web:8000/items/$KEY
  read: curl -fsSm5 web:8000/items/$KEY
  verify: |
    set -- $(getent hosts tasks.web | cut -d' ' -f1)
    [ $# = 2 ]
    for task; do curl -fsSm5 -H 'Host: web' $task:8000 | grep "^release $RELEASE "; done
goodUpdate:
  web: { image: example.test/django-shop:2 }
badUpdate:
  web: { image: example.test/django-shop:3 }
