// Tests what the command line says about how well volumes are protected: whether they have a backup, where that is, and
// whether it shows one moment.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { Snapshot, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import { localProject } from "../../local-project.ts";

const backedUp = (keys: object = {}) => ({ "x-davit": { backup: { repository: "/mnt/nas", ...keys } } });

async function deployed(volumes: object, keys: object = {}) {
  const project = await localProject("", { "conf/a": "a" });
  const db = { image: "db", volumes: Object.keys(volumes).map((name) => `${name}:/${name}`), ...keys };
  project.write("compose.yaml", JSON.stringify({ name: "shop", services: { db }, volumes }));
  const { code, said } = await project.davit("deploy -d");
  expect(code, said).toBe(0);
  const setLastBackup = (fields: Partial<VolumeBackup["lastBackup"]>): void => {
    const { volume, volumeBackup } = project.backend.model.state;
    for (const { id, backup } of volume.values()) {
      const usedSettings = { repository: backup?.repository ?? "", password: "own" };
      volumeBackup.set(id, { id, usedSettings, lastBackup: { atMs: 2, snapshot: "bbbb", bytes: 1, ...fields } });
    }
  };
  return { ...project, said, setLastBackup };
}

describe("volumes without a backup", () => {
  test("are named in one line that is no problem on their first day, until they have one", async () => {
    const { davit, setLastBackup } = await deployed({ data: {}, log: backedUp() });
    expect((await davit("status")).said).toContain(
      "no problems\n\ndata without a backup: shop_data, shop_log\n  back up everything: davit backup --to REPOSITORY",
    );
    setLastBackup({});
    expect((await davit("status")).said).not.toContain("without a backup");
  });

  test("are hidden from the token of another stack", async () => {
    const { clientOf } = await deployed({ data: {} });
    const seenBy = async (stack: string) =>
      (await (await clientOf("deployer", stack))("GET /v1/status")).volumesWithoutBackup;
    expect([await seenBy("shop"), await seenBy("blog")]).toEqual([["shop_data"], undefined]);
  });

  test("are counted if there are many, and JSON has them all", async () => {
    const { davit, client } = await deployed(Object.fromEntries(Array.from({ length: 10 }, (_, n) => [`v${n}`, {}])));
    expect((await davit("status")).said).toContain("shop_v7 and 2 more");
    expect((await client("GET /v1/status")).volumesWithoutBackup).toHaveLength(10);
  });

  test.each([
    ["is only read", {}, { volumes: ["data:/data:ro"] }],
    ["has only sent files", {}, { volumes: ["./conf:/conf"] }],
    ["is a global service's", {}, { deploy: { mode: "global" } }],
    ["has a device", { driver_opts: { type: "none", o: "bind", device: "/srv/data" } }, {}],
  ])("do not include one that %s", async (_, data, keys) => {
    const { client } = await deployed({ data }, keys);
    expect((await client("GET /v1/status")).volumesWithoutBackup).toBeUndefined();
  });
});

describe("data outside of volumes", () => {
  const FOLDER = { volumes: ["/srv/media:/media"] };

  test("is named with its place, also while its service is stopped, but not to the token of another stack", async () => {
    const device = { driver_opts: { type: "none", o: "bind", device: "/srv/data/" } };
    const keys = { image: "stateful:1", volumes: [...FOLDER.volumes, "/srv/media:/again", "own:/own"] };
    const { davit, clientOf } = await deployed({ own: device }, keys);
    const line = "without a backup: /srv/data on n1, /srv/media on n1, shop_db:/data\n";
    expect((await davit("status")).said).toContain(line);
    await davit("stop -d");
    expect((await davit("status")).said).toContain(line);
    expect((await (await clientOf("deployer", "blog"))("GET /v1/status")).hostDataWithoutBackup).toBeUndefined();
  });

  test.each([
    ["is only read", { volumes: ["/srv/media:/media:ro"] }],
    ["is the system's, or has logs", { volumes: ["/var/run/docker.sock:/a.sock", "/var/log/shop:/log"] }],
    ["is a cache", { ...FOLDER, image: "stateful:1", "x-davit": { unpinned: ["/media", "/data"] } }],
    ["is a global service's", { ...FOLDER, deploy: { mode: "global" } }],
  ])("does not include what %s", async (_, keys) => {
    const { client } = await deployed({}, keys);
    expect((await client("GET /v1/status")).hostDataWithoutBackup).toBeUndefined();
  });

  test("does not include a network share", async () => {
    const { client, backend } = await deployed({}, FOLDER);
    const { nodeStatus } = backend.model.state;
    for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, networkMounts: ["/srv"] });
    expect((await client("GET /v1/status")).hostDataWithoutBackup).toBeUndefined();
  });
});

test.each([
  ["n1:/srv/b", {}, {}, true],
  ["n2:/srv/b", {}, {}, false],
  ["sftp:root@10.0.0.11:/srv/b", {}, {}, true],
  ["/mnt/nas", {}, {}, false],
  ["n1:/mnt/nas", { storage: { kind: "share" } }, {}, false],
  ["/srv/b", { storage: { kind: "disk", nodeId: asId<"node">("n1") } }, {}, true],
  ["n1:/srv/b", { absence: { kind: "repository_gone" } }, {}, false],
  ["n1:/srv/b", {}, { edge: { site: "shop", meshKey: "" } }, false],
  ["n1:/srv/b", {}, { confirmedDeadAtMs: 1 }, false],
] as const)(
  "a backup of n1 in %s (%j), with a second node (%j), is a problem: %s",
  async (repository, last, other, is) => {
    const { client, backend, setLastBackup } = await deployed({ data: backedUp({ repository }) });
    setLastBackup(last);
    const { node } = backend.model.state;
    const second = node.get(backend.model.node("n2")) ?? expect.fail("no node");
    node.set(second.id, { ...second, ...other });
    expect((await client("GET /v1/status")).problems.some(({ kind }) => kind === "volume_backup_on_own_node")).toBe(is);
  },
);

test.each([
  [{ schedule: "0 4 * * *" }, true],
  [{ schedule: "0 3 * * *" }, false],
  [{ schedule: "0 3 * * *", after: "ping" }, true],
  [{ schedule: "0 4 * * *", pause: false }, false],
  [{ schedule: "0 4 * * *", before: "dump" }, false],
])("beside a backup at 3:00, one with %j gets a warning about different moments: %s", async (keys, warns) => {
  const { said } = await deployed({ data: backedUp({ schedule: "0 3 * * *" }), log: backedUp(keys) });
  expect(said.includes("shop_data, shop_log show different moments")).toBe(warns);
});

test("a deployment says that the moments differ if the volumes of a service are backed up only by hand", async () => {
  expect((await deployed({ data: backedUp(), log: backedUp() })).said).toContain("different moments");
  expect((await deployed({ data: backedUp() })).said).not.toContain("different moments");
});

describe("whether a backup is crash-consistent", () => {
  const MOMENT: Snapshot = { id: "aaaa", atMs: 1, consistency: "moment", momentMs: 0, volumeId: "internal" };

  test("is listed, without internal fields", async () => {
    const { davit, backend, setLastBackup } = await deployed({ data: backedUp() });
    setLastBackup({ consistency: "moment", pauseMs: 120 });
    backend.snapshotsOf = () => [{ id: "01d0", atMs: 0 }, MOMENT, { id: "bbbb", atMs: 2, consistency: "live" }];
    expect((await davit("volume snapshots")).said).toMatch(
      /AGE +SHOWS .*\n.*not known .*\n.*one moment .*\n.*live files /,
    );
    expect((await davit("volume snapshots --json")).said).not.toMatch(/momentMs|internal/);
    expect((await davit("volume inspect shop_data")).said).toMatch(/"consistency": "moment",\s+"pauseMs": 120/);
  });

  test.each([
    [{ pause: false }, { consistency: "live" }, "bbbb is not crash-consistent"],
    [{}, { consistency: "live", warnings: ["bbbb was read live"] }, "bbbb"],
    [{}, {}, "bbbb is not known to be crash-consistent"],
    [{ before: "dump" }, {}, undefined],
    [{}, { consistency: "moment" }, undefined],
  ] as const)("is said once before a restore, with the settings %j and the backup %j", async (keys, last, warning) => {
    const { davit, backend, setLastBackup } = await deployed({ data: backedUp(keys) });
    setLastBackup(last);
    backend.snapshotsOf = () => [MOMENT, { id: "bbbb", atMs: 2, ...last }];
    for (const flags of ["", " --snapshot bbbb", " --from /mnt/nas"]) {
      const { said } = await davit(`volume restore shop_data${flags}`, { answers: ["n"] });
      expect(said.match(/^warning.*/gm) ?? []).toEqual(warning ? [expect.stringContaining(warning)] : []);
      expect(said.includes("--snapshot aaaa")).toBe(warning !== undefined);
    }
  });
});
