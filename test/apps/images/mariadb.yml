needs: [/usr/sbin/mariadbd, /usr/lib/galera/libgalera_smm.so, rsync]
build: |
  add_user mysql 999 /var/lib/mysql
  install -d -o 999 -g 999 run/mysqld etc/mysql/conf.d
  printf '%s\n' '[mariadbd]' skip-name-resolve innodb_log_file_size=8M '!includedir /etc/mysql/conf.d/' >etc/mysql/my.cnf
entrypoint: |
  [ $UID != 0 ] || exec setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
  if [ ! -d /var/lib/mysql/mysql ]; then
    password=$(<"$MARIADB_ROOT_PASSWORD_FILE")
    mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --skip-name-resolve --wsrep-on=OFF
    mariadbd --bootstrap --wsrep-on=OFF <<SQL
  FLUSH PRIVILEGES;
  GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$password';
  SQL
  fi
  exec "$@"
changes: [VOLUME /var/lib/mysql, EXPOSE 3306, 'CMD ["mariadbd"]']
