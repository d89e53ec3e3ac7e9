from pathlib import Path

SECRET_KEY = Path("/run/secrets/django_key").read_text()
ALLOWED_HOSTS = ["web", "localhost", "django.example.test"]
INSTALLED_APPS = ["shop"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]
ROOT_URLCONF = "shop.urls"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "NAME": "postgres",
        "USER": "postgres",
        "PASSWORD": Path("/run/secrets/django_db_password").read_text().strip(),
    }
}
