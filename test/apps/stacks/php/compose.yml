# As in the WordPress and Nextcloud recipes, nginx serves uploads from the volume that PHP writes.
version: "3.8"
services:
  nginx:
    image: nginx:1.22
    stop_signal: SIGQUIT
    configs: [{ source: site, target: /etc/nginx/conf.d/default.conf }]
    volumes: ["html:/var/www/html"]
    deploy:
      labels: { shoal.http.host: php.example.test, shoal.http.certificate: none }
      placement: { constraints: [node.labels.data == primary] }
  php:
    image: php:8.2-fpm
    stop_signal: SIGQUIT
    environment: { RELEASE: "1" }
    configs: [{ source: index, target: /srv/index.php }]
    volumes: ["html:/var/www/html"]
    deploy:
      replicas: 2
      placement: { constraints: [node.labels.data == primary] }
      update_config: { delay: 10s }
configs:
  site: { file: site.conf }
  index: { file: index.php }
volumes:
  html:
