# Joins the healthy members that tasks.db lists. Without any, the first slot or the last survivor bootstraps.
state=/var/lib/mysql/grastate.dat
address=$(hostname -i)
may_bootstrap() {
  if [ -e $state ]; then grep -q 'safe_to_bootstrap: 1' $state; else [ "$HOSTNAME" = db1 ]; fi
}
while :; do
  peers=$(getent hosts tasks.db | cut -d' ' -f1 | grep -vxF "$address" | paste -sd,)
  if [ -n "$peers" ] || may_bootstrap; then break; fi
  sleep 2
done
# A joiner gets its data by state transfer, so the image need not initialize any.
[ -z "$peers" ] || install -d -o mysql -g mysql /var/lib/mysql/mysql
exec docker-entrypoint.sh mariadbd --wsrep-cluster-address="gcomm://$peers" --wsrep-node-address="$address" "$@"
