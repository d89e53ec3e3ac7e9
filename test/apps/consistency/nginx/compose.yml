# The proxy resolves the store's name at run time, through a dnsmasq in its own task.
x-nginx: &nginx
  image: host
  user: root
  command:
    - sh
    - -ec
    - |
      mkdir -p /mnt/numbers
      cat >/mnt/conf <<END
      daemon off; user root; pid /mnt/pid; events {}
      http {
        access_log off; client_body_temp_path /mnt/body; proxy_temp_path /mnt/proxy;
        fastcgi_temp_path /mnt/fastcgi; uwsgi_temp_path /mnt/uwsgi; scgi_temp_path /mnt/scgi;
        server { listen 80; location / { $$LOCATION } }
      }
      END
      $$CACHE
      exec /usr/sbin/nginx -e stderr -c /mnt/conf
  tmpfs: [/mnt]
  deploy: { update_config: { monitor: 1s } }
services:
  store:
    <<: *nginx
    environment:
      LOCATION: root /mnt/numbers; dav_methods PUT;
  proxy:
    <<: *nginx
    environment:
      LOCATION: resolver 127.0.0.1 valid=1s ipv6=off; set $$name store; proxy_pass http://$$name;
      CACHE: >-
        /usr/sbin/dnsmasq --conf-file= --pid-file= --user=root --no-hosts --no-resolv --server=127.0.0.11
        --listen-address=127.0.0.1 --bind-interfaces ${SETTING}
