# Debian's pg_dump, and the conventions of the official image: the user 'postgres', POSTGRES_DB, a temporary server
# without TCP at the first start, and from version 18 on a folder for each version in /var/lib/postgresql.
packages postgresql-client
programs /usr/lib/postgresql/*/bin/pg_dump
install -d /layer/usr/bin
ln -s /usr/lib/postgresql/*/bin/pg_dump /layer/usr/bin
install -d -o 999 -g 999 /layer/var/lib/postgresql /layer/var/run/postgresql
write /usr/bin/docker-entrypoint.sh 755 <<'END'
#!/bin/sh -e
[ "$1" = postgres ] || exec "$@"
major=$(postgres --version | grep -o '[0-9]*' | head -1)
export PGDATA=/var/lib/postgresql/data
[ "$major" -lt 18 ] || PGDATA=/var/lib/postgresql/$major/docker
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA"
  chown -R 999 "$PGDATA"
  chmod 700 "$PGDATA"
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  initdb --no-sync --auth trust --username postgres
  echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
  pg_ctl --wait --options "-c listen_addresses=''" start
  psql -U postgres -c "create database $POSTGRES_DB"
  pg_ctl --wait stop
fi
exec "$@" -h '*'
END
