from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Item", [("key", models.TextField(primary_key=True)), ("value", models.TextField())])
    ]
