needs: [/usr/sbin/nginx]
build: |
  add_user nginx 101 /var/lib/nginx
  mkdir -p etc/nginx/conf.d var/log/nginx
  cp /etc/nginx/fastcgi_params etc/nginx
  echo 'user nginx; error_log stderr; events {} http { access_log off; include conf.d/*.conf; }' >etc/nginx/nginx.conf
changes: [EXPOSE 80, 'CMD ["nginx", "-g", "daemon off;"]']
