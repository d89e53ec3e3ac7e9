needs: [/usr/sbin/php-fpm8.2]
build: |
  add_user www-data 33 /var/www/html
  mkdir -p etc/php/8.2/fpm
  ln -s /usr/sbin/php-fpm8.2 usr/local/bin/php-fpm
  printf '%s\n' '[global]' daemonize=no error_log=/proc/self/fd/2 \
    '[www]' user=www-data listen=9000 clear_env=no pm=static pm.max_children=2 >etc/php/8.2/fpm/php-fpm.conf
changes: [EXPOSE 9000, 'CMD ["php-fpm"]']
