# SQLite, pgbench, and the programs that check the files of PostgreSQL and Redis.
mkdir -p /etc/postgresql-common/createcluster.d
echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf
packages postgresql sqlite3
tools=(/usr/lib/postgresql/*/bin/{pgbench,pg_amcheck})
programs "${tools[@]}" /usr/bin/sqlite3
ln -s "${tools[@]}" /layer/usr/bin
files /usr/lib/postgresql/*/lib/amcheck.so
ln -s redis-check-rdb /layer/usr/bin/redis-check-aof
