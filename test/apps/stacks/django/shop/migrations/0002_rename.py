from django.db import migrations, models


class Migration(migrations.Migration):
    """Breaks the replicas that still run release 1, so a rollback would cause an outage."""

    dependencies = [("shop", "0001_initial")]
    operations = [migrations.AlterField("Item", "value", models.TextField(db_column="content"))]
