// Builds an image with Debian's PostgreSQL that starts like the official image: it requires a password and creates its
// database in an empty volume.

import { existsSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../lab.ts";

const HOST = "builder";
/** The port that all images of the lab declare. */
const PORT = 8_080;
const BUILD_TIMEOUT_MS = 900_000;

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
grep -q '^host all all all' "$PGDATA/pg_hba.conf" || echo "host all all all \${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"
exec su -s /bin/sh postgres -c 'exec postgres -h 0.0.0.0'
END`;

/**
 * Builds the image on a separate host, unless the lab's registry has it from an
 * earlier run. Returns the image's name.
 */
export async function pushPostgres(
  lab: Lab,
  {
    repository = "postgres",
    tag = Bun.hash(BUILD).toString(16),
    port = PORT,
    variables = [] as readonly string[],
  } = {},
): Promise<string> {
  const image = `${lab.registry}/${repository}:${tag}`;
  const repositories = join(lab.directory, "registry/data/docker/registry/v2/repositories");
  if (existsSync(join(repositories, repository, "_manifests/tags", tag))) return image;
  await lab.add(HOST, "bare");
  const { exitCode, stderr } = await lab.shell(HOST, BUILD, BUILD_TIMEOUT_MS);
  if (exitCode !== 0) throw new Error(`cannot build the image of PostgreSQL: exit code ${exitCode}: ${stderr}`);
  const environment = ["PGDATA=/var/lib/postgresql/data", `PGPORT=${port}`, ...variables];
  await lab.pushImage(
    `${repository}:${tag}`,
    join(lab.directory, "hosts", HOST, "root", "image"),
    ["/bin/sh", "-e", "/start"],
    environment,
  );
  await lab.destroy(HOST);
  return image;
}

/** Pushes the stand-in for Docker Hub's postgres:17. The registry outlives a test, so all tests must use the same one. */
export function pushOfficialPostgres(lab: Lab): Promise<string> {
  // This image requires a password, but does not give it to the database's user.
  const variables = ["POSTGRES_HOST_AUTH_METHOD=trust"];
  return pushPostgres(lab, { repository: "library/postgres", tag: "17", port: 5432, variables });
}
