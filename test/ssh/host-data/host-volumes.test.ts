// Tests volume operations on a host's container engine. davit must delete only the requested volume, and never one that
// belongs to others.

import { expect, test } from "vitest";
import type { ExecResult, HostCommands } from "#ports/host-shell.ts";
import { continuedOldCopies, deleteVolume, listVolumes, volumeSizes } from "#ssh/host-data/host-volumes.ts";

/**
 * A fake engine. `volumes` maps each volume to the cluster that created it, and `holders` maps volumes to the
 * containers that use them.
 */
function engineOf(volumes: Map<string, string>, holders: Readonly<Record<string, string>> = {}): HostCommands {
  const done = (stdout = ""): ExecResult => ({ exitCode: 0, stdout, stderr: "" });
  return {
    target: "n1",
    exec: async ([, noun = "", verb = "", ...words]) => {
      if (noun === "ps")
        return done(
          Object.entries(holders)
            .map(([mount, name]) => `${name}  ${mount}\n`)
            .join(""),
        );
      if (verb === "ls") return done([...volumes].map(([name, maker]) => `${name} ${maker}\n`).join(""));
      const [name = ""] = words;
      if (holders[name] !== undefined) return { exitCode: 1, stdout: "", stderr: "Error: volume is in use\n" };
      volumes.delete(name);
      return done(`${name}\n`);
    },
  };
}

const DELETE_REQUEST = { volume: "data", clusterId: "ours" };

test("davit deletes a Docker volume only if a task has used it or this cluster created it", async () => {
  const volumes = new Map([
    ["data", ""],
    ["data-2", "ours"],
  ]);
  const engine = engineOf(volumes);
  expect(await listVolumes(engine)).toEqual(volumes);
  expect(await deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: false })).toBe(false);
  expect(await deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: true })).toBe(true);
  expect(await deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: true })).toBe(false);
  expect(await deleteVolume(engine, { ...DELETE_REQUEST, volume: "data-2", wasUsed: false })).toBe(true);
  expect([...volumes]).toEqual([]);
});

test("deleting a volume that is in use fails with the name of the container that uses it", async () => {
  const engine = engineOf(new Map([["data", "ours"]]), { data: "backup" });
  await expect(deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: true })).rejects.toThrow("container backup uses it");
});

test("a volume is not deleted while a container mounts its folder by its path", async () => {
  const volumes = new Map([["data", "ours"]]);
  const engine = engineOf(volumes, { "/docker/volumes/data/_data/my photos": "own", "/docker/volumes": "monitor" });
  await expect(deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: true })).rejects.toThrow("container own uses it");
  expect(volumes.size).toBe(1);
});

test("when measuring volume sizes times out, the sizes measured so far are returned", async () => {
  const engine: HostCommands = {
    target: "n1",
    exec: async (argv) => {
      expect(argv.slice(-2)).toEqual(["data", "logs"]);
      return { exitCode: 124, stdout: "8192 data\n40", stderr: "timed out after 8 s" };
    },
  };
  expect(await volumeSizes(engine, ["data", "logs"])).toEqual(new Map([["data", 8_192]]));
});

test("an old copy counts as continued only if the current data has at least half as many files from its time", async () => {
  const hostOf = (stdout: string): HostCommands => ({
    target: "n1",
    exec: async () => ({ exitCode: 0, stdout, stderr: "" }),
  });
  const old = hostOf("kept 30 100\nwiped 30 100\nslow 2 100\n");
  const current = hostOf("kept 15\nwiped 0\nslow 1");
  expect(await continuedOldCopies({ old, current }, ["kept", "wiped", "slow", "changed"])).toEqual(["kept"]);
});

test("when Docker does not respond, deleting a volume fails instead of treating the volume as already deleted", async () => {
  const engine: HostCommands = {
    target: "n1",
    exec: async () => ({ exitCode: 1, stdout: "", stderr: "Cannot connect to the Docker daemon\n" }),
  };
  await expect(deleteVolume(engine, { ...DELETE_REQUEST, wasUsed: true })).rejects.toThrow(
    "cannot list the volumes of n1: Cannot connect to the Docker daemon",
  );
});

test("an old copy that somebody's own container mounts does not count as continued", async () => {
  const host: HostCommands = {
    target: "n1",
    exec: async ([program]) => ({
      exitCode: 0,
      stdout: program === "docker" ? "db task1 idle\nown  /a b,used\n" : "used 3 1\nidle 3 1\n",
      stderr: "",
    }),
  };
  expect(await continuedOldCopies({ old: host, current: host }, ["used", "idle"])).toEqual(["idle"]);
});

test.each([
  ["/docker/volumes/data/_data", "", false],
  [String.raw`/docker/volumes/data/_data/my\040photos`, "", false],
  ["/docker/volumes/data/_data", "device", true],
  ["/docker/volumes/other_data/_data/data/x", "", true],
])(
  "a volume is deleted only if nobody but Docker has mounted something in it (%s %s)",
  async (path, device, isDeleted) => {
    const volumes = new Map([["data", "ours"]]);
    const engine = engineOf(volumes);
    const exec: HostCommands["exec"] = async (argv) => {
      if (argv[0] !== "grep" && argv[2] !== "inspect") return await engine.exec(argv);
      return { exitCode: 0, stdout: argv[0] === "grep" ? `/dev/sdb ${path} ext4 rw 0 0\n` : device, stderr: "" };
    };
    const result = await deleteVolume({ ...engine, exec }, { ...DELETE_REQUEST, wasUsed: true }).catch(String);
    expect([result, volumes.size]).toEqual(isDeleted ? [true, 0] : [expect.stringContaining("is mounted at"), 1]);
  },
);

test("files that were deleted before a container took the volume are not reported as kept", async () => {
  const holders: Record<string, string> = {};
  const engine = engineOf(new Map([["data", "ours"]]), holders);
  const exec: HostCommands["exec"] = async (argv) => {
    if (!argv.includes("davit-empty")) return await engine.exec(argv);
    holders["data"] = "own";
    return { exitCode: 0, stdout: "emptied\n", stderr: "" };
  };
  expect(await deleteVolume({ ...engine, exec }, { ...DELETE_REQUEST, wasUsed: true })).toBe(true);
});

test("a user's container that starts just before a deletion is reported as a conflict", async () => {
  const holders: Record<string, string> = {};
  const engine = engineOf(new Map([["data", "ours"]]), holders);
  const exec: HostCommands["exec"] = (argv) => {
    if (argv.includes("rm")) holders["data"] = "own";
    return engine.exec(argv);
  };
  await expect(deleteVolume({ ...engine, exec }, { ...DELETE_REQUEST, wasUsed: true })).rejects.toMatchObject({
    code: "conflict",
  });
});
