group: clusters
redundant: true
client:
  functions: |
    export MYSQL_PWD=$(</run/secrets/mariadb_password)
    sql() { mariadb --connect-timeout 3 -N -u root -h "$1" -e "$2"; }
  write: |
    sql db "CREATE DATABASE IF NOT EXISTS app; CREATE TABLE IF NOT EXISTS app.kv (k char(20) PRIMARY KEY, v text);
      INSERT INTO app.kv VALUES ('$KEY', '$VALUE')"
  read: sql db "SELECT v FROM app.kv WHERE k = '$KEY'"
  verify: |
    for member in db{1,2,3}; do
      [ "$(sql $member "SELECT CONCAT(v, '/', @@max_connections) FROM app.kv WHERE k = '$KEY'")" = $VALUE/${RELEASE}00 ]
    done
goodUpdate:
  db: { command: --max-connections=200 }
badUpdate:
  db: { command: --binlog-format=rows }
