// Builds an image with Debian's PostgreSQL that starts like the official image: it requires a password and creates its
// database in an empty volume.

import { join } from "node:path";
import type { Lab } from "./lab.ts";

const HOST = "builder";
/** The port that all images of the lab declare. */
const PORT = 8_080;

const BUILD = `set -e
mkdir -p /etc/postgresql-common/createcluster.d /image/bin /image/etc
echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf
apt-get -qq update
DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends -o Dpkg::Options::=--force-unsafe-io postgresql busybox-static
cd /usr/lib/postgresql/*/
programs="$PWD/bin/postgres $PWD/bin/initdb $PWD/bin/psql $PWD/bin/pg_dump"
libraries=$(ldd $programs | grep -o '/[^ ]*\\.so[^ ]*' | sort -u)
cp --parents -rL $programs $libraries $PWD/lib/plpgsql.so $PWD/lib/dict_snowball.so /usr/share/postgresql /usr/share/zoneinfo/UTC /etc/passwd /etc/group /bin/busybox /image
ln -s $programs /image/bin
chroot /image /bin/busybox --install -s /bin
cat >/image/start <<'END'
: "\${POSTGRES_PASSWORD:?}"
mkdir -p /var/run/postgresql
chown postgres "$PGDATA" /var/run/postgresql
[ -e "$PGDATA/PG_VERSION" ] || su -s /bin/sh postgres -c 'initdb --no-sync && echo "CREATE DATABASE $POSTGRES_DB" | postgres --single'
exec su -s /bin/sh postgres -c 'exec postgres -h 0.0.0.0'
END`;

/** Builds the image on a separate host, which installs from Debian's mirror. Returns the image's name. */
export async function pushPostgres(lab: Lab): Promise<string> {
  await lab.add(HOST, "bare");
  await lab.on(HOST, BUILD);
  const environment = ["PGDATA=/var/lib/postgresql/data", `PGPORT=${PORT}`];
  await lab.pushImage(
    "postgres:1",
    join(lab.directory, "hosts", HOST, "root", "image"),
    ["/bin/sh", "-e", "/start"],
    environment,
  );
  await lab.destroy(HOST);
  return `${lab.registry}/postgres:1`;
}
