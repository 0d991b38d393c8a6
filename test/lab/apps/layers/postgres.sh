# PostgreSQL with the database and the user 'app'. As in the official image, a first start runs the scripts of
# /docker-entrypoint-initdb.d on a temporary server without TCP, and a later start skips them.
mkdir -p /etc/postgresql-common/createcluster.d /layer/usr/bin
echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf
packages postgresql
tools=(/usr/lib/postgresql/*/bin/{postgres,initdb,psql,pg_ctl,pg_isready})
programs "${tools[@]}"
ln -s "${tools[@]}" /layer/usr/bin
files /usr/lib/postgresql/*/lib/{plpgsql,dict_snowball}.so /usr/share/postgresql /usr/share/zoneinfo/UTC
install -d -o 999 -g 999 /layer/var/lib/postgresql/data /layer/var/run/postgresql /layer/docker-entrypoint-initdb.d
write /usr/bin/start-postgres 755 <<'END'
#!/bin/sh -e
[ "$1" = postgres ] || exec "$@"
export PGDATA=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then
  chown -R 999 $PGDATA
  chmod 700 $PGDATA
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -e $PGDATA/PG_VERSION ]; then
  initdb --no-sync --auth trust --username app
  echo 'host all all all trust' >>$PGDATA/pg_hba.conf
  pg_ctl --wait --options "-c listen_addresses=''" start
  psql -U app postgres -c 'create database app'
  for script in $(find /docker-entrypoint-initdb.d -name '*.sql' | sort); do psql -U app -v ON_ERROR_STOP=1 -f "$script"; done
  pg_ctl --wait stop
fi
exec "$@" -h '*'
END
