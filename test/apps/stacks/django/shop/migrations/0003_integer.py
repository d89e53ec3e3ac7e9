from django.db import migrations, models


class Migration(migrations.Migration):
    """Works on an empty database, but fails on the stored values."""

    dependencies = [("shop", "0002_rename")]
    operations = [migrations.AlterField("Item", "value", models.IntegerField(db_column="content"))]
