// Tests on real files which folders count as the directory of a database server.

import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { EngineVolume } from "#ports/engine-volumes.ts";
import { DatabaseFinder } from "#workers/agent/volumes/store/find-database.ts";
import { findPathsOutsideVolume } from "#workers/agent/volumes/store/outside-paths.ts";

function volumeWith(files: string, name = "data"): EngineVolume {
  const path = join(mkdtempSync(join(tmpdir(), "davit-database-")), "_data");
  onTestFinished(() => rmSync(dirname(path), { recursive: true }));
  mkdirSync(path);
  for (const file of files.split(" ").filter(Boolean)) {
    mkdirSync(dirname(join(path, file)), { recursive: true });
    writeFileSync(join(path, file), "");
  }
  return { name, path, driver: "local", labels: {}, options: {} };
}

async function serverIn(volume: EngineVolume, subpath?: string): Promise<string | undefined> {
  const finder = new DatabaseFinder({ inspect: async () => volume });
  return (await finder.find([{ kind: "volume", source: volume.name, subpath }]))[0]?.server;
}

test.each([
  ["PG_VERSION global/pg_control", "PostgreSQL"],
  [".psql_history 18/docker/PG_VERSION 18/docker/global/pg_control", "PostgreSQL"],
  ["ibdata1 mysql/user", "MySQL"],
  ["redis.conf dump.rdb", "Redis"],
  ["redis.conf", undefined],
  ["app.db app.db-wal app.db-shm", undefined],
  ["index.php dump.rdb db/PG_VERSION db/global/pg_control", undefined],
])("a volume with %s has the database server %s", async (files, server) => {
  expect(await serverIn(volumeWith(files))).toBe(server);
});

test("the search for a database follows a subpath and a bound device, but no link out of the volume", async () => {
  const [project, other] = [volumeWith("index.php kv/dump.rdb"), volumeWith("")];
  expect(await serverIn(project, "kv")).toBe("Redis");
  expect(await serverIn({ ...other, options: { o: "bind", device: `${project.path}/kv` } })).toBe("Redis");
  symlinkSync(`${project.path}/kv`, `${other.path}/link`);
  expect([await serverIn(other), await serverIn(other, "link")]).toEqual([undefined, undefined]);
});

test.each([
  ["", "18/docker/PG_VERSION 18/docker/global/pg_control", ["/var/lib/postgresql"]],
  ["PG_VERSION", "18/docker/PG_VERSION 18/docker/global/pg_control", []],
  ["", "index.php", []],
])("a volume with '%s' inside an image's VOLUME with '%s' lacks the paths %j", async (own, other, paths) => {
  const [named, ofImage] = [volumeWith(own), volumeWith(other, "davit-image-volume.db")];
  const mounts = [
    { volume: named.name, target: "/var/lib/postgresql/data" },
    { volume: ofImage.name, target: "/var/lib/postgresql" },
  ];
  const volumes = {
    inspect: async (name: string) => (name === named.name ? named : ofImage),
    containersUsing: async () => [{ id: "c", name: "db", state: "running", labels: {}, mounts } as const],
  };
  expect(await findPathsOutsideVolume(volumes, named.name)).toEqual(paths);
});
