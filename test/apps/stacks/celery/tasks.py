import os

from celery import Celery

app = Celery(broker="redis://redis", backend="redis://redis")
app.conf.task_acks_late = True


@app.task
def process(value):
    return f"{value}/{os.environ['RELEASE']}"
