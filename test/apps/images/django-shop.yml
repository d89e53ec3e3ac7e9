# Tag N has the first N migrations.
needs:
  [
    /usr/bin/gunicorn,
    /usr/lib/python3/dist-packages/django,
    /usr/lib/python3/dist-packages/psycopg2,
  ]
build: |
  mkdir -p app/shop/migrations
  touch app/shop/{,migrations/}__init__.py
  cp $STACKS/django/shop/*.py app/shop
  cp $STACKS/django/shop/migrations/000[1-$TAG]_*.py app/shop/migrations
  echo "RELEASE = $TAG" >>app/shop/settings.py
entrypoint: |
  python3 -m django migrate --noinput
  exec "$@"
changes:
  - WORKDIR /app
  - USER nobody
  - ENV DJANGO_SETTINGS_MODULE=shop.settings
  - EXPOSE 8000
  - CMD ["gunicorn", "--bind", ":8000", "--threads", "4", "django.core.wsgi:get_wsgi_application()"]
