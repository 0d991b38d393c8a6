// Tests where a restic repository may be, what a node needs to create one, and how its snapshots are listed.

import { realpathSync } from "node:fs";
import { expect, test } from "vitest";
import type { VolumeOperations } from "#coordinator/agent-client/volume-operations.ts";
import { createRepositoryClient } from "#coordinator/volumes/clients/repository-client.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { installRestic, newestCommonFormat } from "#ssh/install/restic.ts";
import { checkBackupFolder } from "#workers/agent/volumes/backup/check-folder.ts";
import { storeRepository } from "#workers/agent/volumes/backup/remote-init.ts";
import { localHosts } from "../local-hosts.ts";
import { DATA, OPTIONS, useFakeRestic } from "./fake-restic.ts";

const { host, restic, place, backUp } = useFakeRestic();

test("backup snapshots are listed with their sizes, even if restic does not store the sizes", async () => {
  await backUp();
  host.sh("rm -r state");
  expect((await restic.listSnapshots(place, { withSizes: true }))[0]?.bytes).toBeGreaterThan(1_000);
});

test("a backup repository inside the backed-up volume or in memory is refused if new, and causes a warning if it already exists", async () => {
  host.sh(`ln -s ${DATA} shortcut`);
  for (const [path, risk] of [
    [`${host.root}/shortcut/backups`, "inside the volume"],
    ["/dev/shm/backups", "in memory"],
  ] as const) {
    const target = { ...place, repository: { kind: "directory", path } } as const;
    await expect(restic.createRepository(target, [])).rejects.toThrow(risk);
    expect((await backUp([], target)).warnings.join()).toContain(risk);
  }
});

test("a folder on an SFTP server is checked like a folder of a node if that server is a node", async () => {
  const target = {
    ...place,
    repository: { kind: "sftp", host: "n1", path: "/dev/shm/backups" },
    sftpNode: host.node,
  } as const;
  await expect(restic.createRepository(target, [])).rejects.toThrow("in memory");
});

test("a backup folder is unsafe if a symbolic link leads it into a folder that `node rm` deletes", async () => {
  host.sh("mkdir elsewhere; ln -s elsewhere link");
  const volumes = { inspect: async () => undefined };
  const { realPath } = await checkBackupFolder(volumes, { path: `${host.root}/link/backups`, volume: "data" });
  expect(realPath).toBe(realpathSync(`${host.root}/elsewhere`));
  const operations = { call: async () => ({ realPath: "/var/lib/davit" }) } as unknown as VolumeOperations;
  const transports = { ...localHosts(host), operations };
  expect(await createRepositoryClient(transports).unsafeFolderReason(place)).toBe(
    "it is inside /var/lib/davit, so davit node rm deletes the backups",
  );
});

test("a backup tells whether its folder is on the node's own disk", async () => {
  expect((await restic.backUp(place, OPTIONS)).storage).toEqual({ kind: "disk", nodeId: place.node.id });
  const onOtherFileSystem = await checkBackupFolder(
    { inspect: async () => undefined },
    { path: "/proc/backups", volume: "data" },
  );
  expect(onOtherFileSystem.isOnDisk).toBe(false);
});

/** Returns a host on which only these programs succeed, each with the given output. */
function hostWith(outputs: Readonly<Record<string, string>>): HostCommands {
  return {
    target: "n1",
    exec: async ([program = ""]) => ({
      exitCode: program in outputs ? 0 : 127,
      stdout: outputs[program] ?? "",
      stderr: "",
    }),
  };
}

test("a repository uses format version 2 only if every node's restic can read that format", async () => {
  const recent = [{ restic: "restic 0.14.0 compiled" }, { "apt-cache": "  Candidate: 0.16.4-1" }, { dnf: "4" }];
  expect(await newestCommonFormat(recent.map(hostWith))).toBe(2);
  for (const other of [{ restic: "restic 0.12.1 compiled with go1.18" }, { "apt-cache": "  Candidate: (none)" }, {}])
    expect(await newestCommonFormat([...recent, other].map(hostWith))).toBe(1);
});

test("if dnf cannot install restic, the error names EPEL", async () => {
  await expect(installRestic(hostWith({}), "n1")).rejects.toThrow("`dnf install epel-release` on n1");
});

test("listing snapshots gives up on a server that does not answer, although restic would go on trying", async () => {
  host.sh("touch offline");
  await expect(restic.listSnapshots(place)).rejects.toThrow("cannot read the repository: connection refused");
});

test("creating a backup repository on another node overwrites the leftovers of an interrupted attempt, but never an existing repository", async () => {
  const store = (keyName: string): Promise<boolean> =>
    storeRepository(`${host.root}/far`, { keyName, key: "", config: btoa(keyName) });
  await store("interrupted");
  host.sh("rm far/config");
  expect([await store("first"), await store("second")]).toEqual([true, false]);
  expect(host.sh("ls far/keys; cat far/config")).toBe("first\nfirst");
  host.sh("rm far/config; touch far/snapshots/one");
  await expect(store("third")).rejects.toThrow("holds backups, but its file 'config' is missing");
});

test.each([
  ["/srv/../var/lib/davit/backups", "davit node rm deletes"],
  ["/var/lib/docker/tmp/backups", "the next start of Docker deletes"],
  ["/var/lib/davit-coordinator/backups", "the removal of the coordinator deletes"],
  ["/var/lib/docker/volumes/other/_data/backups", "inside the volume other"],
  ["/var/tmp/backups", "cannot hold backups"],
])("a new backup repository is refused in a folder whose files get deleted: %s", async (path, reason) => {
  const repository = { kind: "directory", path } as const;
  await expect(restic.createRepository({ ...place, repository }, [])).rejects.toThrow(reason);
});
