"""The tasks of the celery program, loaded by it and by its worker process."""
import os

from celery import Celery

shop = Celery(broker=os.environ['APP_URL'], backend=os.environ['APP_URL'])
shop.conf.update(task_default_queue=os.environ['APP_QUEUE'], task_acks_late=True, result_expires=60)


@shop.task
def add(a, b):
    return a + b


@shop.task
def total(numbers):
    return sum(numbers)


@shop.task(bind=True)
def jam(self):
    if self.request.retries == 0:
        raise self.retry(countdown=0.1)
    return f'printed at try {self.request.retries + 1}'
