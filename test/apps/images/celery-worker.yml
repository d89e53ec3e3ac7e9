needs: [/usr/bin/celery, /usr/lib/python3/dist-packages/redis]
build: install -D -m 644 $STACKS/celery/tasks.py app/tasks.py
changes: [WORKDIR /app, USER nobody]
