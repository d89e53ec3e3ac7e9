from django.conf import settings
from django.db import models


class Item(models.Model):
    key = models.TextField(primary_key=True)
    value = models.TextField(db_column="content" if settings.RELEASE >= 2 else None)
