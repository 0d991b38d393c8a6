// Tests moves, replicas, imports and exports from the coordinator's clients to the agent's operations, with the real
// rsync and tar. The tests change owners and mount a small disk, so they need root.

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { afterAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import type { VolumeAssignment } from "../../../src/core/model/assignments.ts";
import { createVolumeClient, type VolumeClientInput } from "../../../src/coordinator/volumes/volume-client.ts";
import { createVolumeReplicaClient } from "../../../src/coordinator/volumes/volume-replica-client.ts";
import type { Volume } from "../../../src/core/model/records.ts";
import { validateTarStream } from "../../../src/core/protocol/tar-validation.ts";
import type { MountingContainer } from "../../../src/ports/engine-volumes.ts";
import { recordSnapshotId } from "../../../workers/agent/volumes/backup/known-snapshots.ts";
import { isHarmlessFileError } from "../../../workers/agent/volumes/transfer/file-errors.ts";
import { tarOf } from "../../tar-archive.ts";
import { type Lineage, nextLineage } from "../../../src/core/model/data-history.ts";
import { createVolumeDisk } from "../../../workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore } from "../../../workers/agent/volumes/store/volume-store.ts";
import { LocalNode, localTransports } from "./local-node.ts";
import { checkIsPlainFolder } from "../../../workers/agent/volumes/plain-folder.ts";
import { CHANGES, DESCRIBE_CONTENTS, FILL } from "./sample-files.ts";

const [from, to] = [new LocalNode("n1"), new LocalNode("n2")];
const input = {
  ...localTransports(from, to),
  clusterId: "c",
  supportsVolumeOperations: () => true,
} as unknown as VolumeClientInput;
const [volumes, replicas] = [createVolumeClient(input), createVolumeReplicaClient(input)];
const VOLUME = { id: "v1", name: "data", labels: {} } as Volume;
const [DATA, INCOMING, COPYING] = ["data", "davit-incoming-v1", "davit-copying-v1"].map(
  (name) => `volumes/${name}/_data`,
) as [string, string, string];
const CONTAINER: MountingContainer = { id: "1", name: "db", state: "running", labels: {} };

beforeEach(() => {
  for (const host of [from, to]) host.reset();
  from.sh(`mkdir -p ${DATA}/a; cd ${DATA}; head -c 100000 /dev/urandom > a/large; echo 1 > small`);
});
afterAll(() => {
  for (const host of [from, to]) host.remove();
});

const contentsOf = (host: LocalNode, folder: string): string => host.sh(`cd ${folder}; ${DESCRIBE_CONTENTS}`);
const write = (script: string): string => from.sh(`cd ${DATA}; ${script}`);
const copy = (isLast = false): Promise<void> => volumes.copy(from.node, to.node, VOLUME, isLast);
const sync = (): Promise<boolean> => replicas.sync(from.node, to.node, VOLUME, false);
const activateReplica = (): string =>
  to.sh(`rm -rf ${DATA}; mkdir -p volumes/data; mv ${COPYING} ${DATA}; rm -r volumes/davit-copying-v1`);
const checkMove = (isKnown = false): Promise<void> => volumes.checkMove(from.node, to.node, [VOLUME], () => isKnown);

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < bytes.length; offset += 65_536) yield bytes.subarray(offset, offset + 65_536);
}

/** Gives the node's volumes a small disk. */
function mountDisk(host: LocalNode, options: string): void {
  host.sh(`mount -t tmpfs -o ${options} tmpfs volumes`);
  onTestFinished(() => void host.sh("umount -l volumes"));
}

/** Mounts a regular file over `a/large` that cannot be read: the loopback interface has no speed. */
function failReads(file = "/sys/class/net/lo/speed"): () => void {
  write(`mount --bind -o ro ${file} a/large`);
  const repair = (): void => void write("! mountpoint -q a/large || umount a/large");
  onTestFinished(repair);
  return repair;
}

const fill = (): string => write(FILL);

describe.each(Object.entries(CHANGES))("when %s", (_name, change) => {
  test("the last pass of a volume move makes the copy identical to the source", async () => {
    fill();
    await copy();
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
    write(change);
    await copy(true);
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
  });

  test("syncing a volume replica builds a new copy identical to the source, and leaves the previous complete replica unchanged", async () => {
    fill();
    await sync();
    activateReplica();
    const before = contentsOf(from, DATA);
    write(change);
    expect([await sync(), await sync()]).toEqual([true, false]);
    expect([contentsOf(to, DATA), contentsOf(to, COPYING)]).toEqual([before, contentsOf(from, DATA)]);
  });
});

describe("a copy", () => {
  test("a volume transfer preserves holes in sparse files, and preserves hard links even after the folder of one link was renamed", async () => {
    write("truncate -s 50M sparse; echo end >> sparse; ln small a/same");
    await copy();
    write("mv a b");
    await copy(true);
    expect(to.sh(`cd ${INCOMING}; find . -samefile small | sort`)).toBe("./b/same\n./small");
    expect(Number(to.sh(`stat -c %b ${INCOMING}/sparse`))).toBeLessThan(100);
  });

  test("the last pass of a volume move sends what a program has written through a memory map since the pass before", async () => {
    const mapped = Bun.mmap(`${from.root}/${DATA}/a/large`);
    const counter = new Uint32Array(mapped.buffer, mapped.byteOffset, 1);
    const writer = setInterval(() => Atomics.add(counter, 0, 1), 1);
    // Only the source's steps run. The target shares its disk, so the target's flush would make the last write show.
    const { call } = input.operations;
    const names = { volume: "data", staging: "davit-incoming-v1" };
    const scan = (isFinal: boolean) => call(from.node, "scanChanges", { ...names, isFinal, folderIds: ["f1"] });
    await scan(false).finally(() => clearInterval(writer));
    await call(from.node, "saveListing", { ...names, folderId: "f1", keep: [] });
    Atomics.add(counter, 0, 1);
    expect(await scan(true)).toMatchObject({ hasChanges: true, isIncremental: true });
  });

  test("a volume transfer sends only the changed part of a large file, and nothing if no file has changed", async () => {
    write("head -c 20000000 /dev/urandom > big");
    await sync();
    activateReplica();
    expect([await sync(), to.sh("ls volumes")]).toEqual([false, "data"]);
    write("dd if=/dev/urandom of=big bs=100000 count=1 seek=77 conv=notrunc status=none");
    from.sentBytes = 0;
    await sync();
    expect(from.sentBytes).toBeGreaterThan(100_000);
    expect(from.sentBytes).toBeLessThan(300_000);
    expect(contentsOf(to, COPYING)).toBe(contentsOf(from, DATA));
  });

  test("a folder that becomes a link after the files were listed does not bring the node's files into the copy", async () => {
    from.sh("mkdir -p outside; echo foreign > outside/large");
    from.beforeOperation = (name) => {
      if (name === "sendFiles") write(`rm -r a; ln -s ${from.root}/outside a`);
    };
    await copy();
    expect(to.sh(`grep -rl foreign ${INCOMING} || true`)).toBe("");
    from.beforeOperation = () => undefined;
    await copy(true);
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
  });

  test("the copy of an empty volume is created, and has the same permissions as the volume's folder", async () => {
    write("rm -r a small; chmod 750 .");
    await sync();
    expect(contentsOf(to, COPYING)).toBe(contentsOf(from, DATA));
  });

  test("a volume transfer repairs a replica from which a file was deleted", async () => {
    await sync();
    activateReplica();
    to.sh(`rm ${DATA}/small`);
    expect(await sync()).toBe(true);
    expect(contentsOf(to, COPYING)).toBe(contentsOf(from, DATA));
  });

  test("a volume transfer fails if a file cannot be read, and the next attempt sends that file", async () => {
    const repair = failReads();
    await expect(copy()).rejects.toThrow(/read errors mapping .*a\/large/);
    repair();
    await copy();
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
  });

  test("a volume transfer tolerates a file that vanishes while the services are running, but not one that vanishes in the last pass", async () => {
    from.beforeOperation = (name) => void (name === "sendFiles" && write("rm -f brief"));
    write("touch brief");
    await copy();
    write("touch brief");
    await expect(copy(true)).rejects.toThrow("brief");
  });

  test("a volume transfer fails in its last pass if a container is still running, or if the copied data has changed", async () => {
    await copy();
    from.users = [CONTAINER];
    await expect(copy(true)).rejects.toThrow("container db uses volume data");
    from.users = [];
    to.sh(`rm ${INCOMING}/a/large`);
    write("echo 2 > small");
    await expect(copy(true)).rejects.toThrow("the copy of data on n2 differs from the data on n1");
    await copy();
    await copy(true);
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
  });

  test("a volume can be moved off a node whose disk is full", async () => {
    mountDisk(from, "size=1m");
    from.sh(`mkdir -p ${DATA}; cat /dev/urandom > ${DATA}/all 2>/dev/null || true`);
    await copy();
    await copy(true);
    expect(contentsOf(to, INCOMING)).toBe(contentsOf(from, DATA));
  });
});

describe("a move is refused", () => {
  test.each([
    ["size=64k", "the data needs 1"],
    ["nr_inodes=103", "the data needs 4 inodes"],
  ])(
    "a volume move is refused if the target disk has %s, and so is a replica sync, which leaves nothing behind",
    async (options, reason) => {
      mountDisk(to, options);
      await expect(checkMove()).rejects.toThrow(`cannot move volume data to n2: n2: not enough disk space: ${reason}`);
      await expect(sync()).rejects.toMatchObject({ code: "conflict", kind: "no_space" });
      expect(to.sh("ls volumes")).toBe("");
    },
  );

  test.each([
    ["900k", "no_space_for_both"],
    ["1k", "no_space"],
  ])(
    "a volume move to a full node is refused, and the error shows whether deleting the old copy there would help (copy size: %s, error kind: %s)",
    async (size, kind) => {
      mountDisk(to, "size=1m");
      to.sh(
        `mkdir -p ${DATA}; head -c ${size} /dev/zero > ${DATA}/old; cat /dev/zero > volumes/other 2>/dev/null || true`,
      );
      await expect(checkMove(true)).rejects.toMatchObject({ code: "conflict", kind });
    },
  );

  test("a volume move is refused if the target node has other data under the volume's name", async () => {
    to.sh(`mkdir -p ${DATA}`);
    await checkMove();
    to.sh(`touch ${DATA}/other`);
    await expect(checkMove()).rejects.toThrow("data that davit does not manage");
    await checkMove(true);
  });

  test.each([from, to])(
    "a volume move is refused if the volume is used by a container that davit does not manage (case %#)",
    async (host) => {
      host.users = [{ ...CONTAINER, labels: { "davit.task": "t" } }];
      await checkMove();
      host.users = [CONTAINER];
      await expect(checkMove()).rejects.toThrow("davit does not manage that container");
    },
  );

  test("a volume move is refused if a running service has files in a VOLUME of its image below the volume", async () => {
    const useImageVolumeAt = (target: string, state: "running" | "exited" = "running"): void => {
      const mounts = [
        { volume: "data", target: "/data" },
        { volume: "davit-image-volume.db", target },
      ];
      from.users = [{ ...CONTAINER, state, labels: { "davit.task": "t" }, mounts }];
    };
    useImageVolumeAt("/data/db");
    from.sh("mkdir -p volumes/davit-image-volume.db/_data");
    await checkMove();
    from.sh("touch volumes/davit-image-volume.db/_data/table");
    await expect(checkMove()).rejects.toThrow("the files in /data/db are not in the volume");
    useImageVolumeAt("/data/db", "exited");
    await checkMove();
    useImageVolumeAt("/data2");
    await checkMove();
  });
});

test("if a volume grows after the check for free space, copying it stops before the disk is full", async () => {
  mountDisk(to, "size=4m");
  from.beforeOperation = (name) => void (name === "sendFiles" && write("head -c 8000000 /dev/urandom > small"));
  await expect(copy()).rejects.toMatchObject({ code: "conflict", kind: "no_space" });
});

describe("an export", () => {
  test("exporting and importing a volume preserves sparse files, extended attributes, and the numeric IDs in ACLs", async () => {
    fill();
    write("truncate -s 50M sparse");
    const archive = Buffer.concat(await Array.fromAsync(volumes.exportArchive(from.node, VOLUME)));
    expect([archive.length < 1_000_000, archive.includes("user:33:r--")]).toEqual([true, true]);
    await volumes.importArchive(to.node, VOLUME, validateTarStream("import", chunksOf(archive)));
    expect([contentsOf(to, INCOMING), to.sh(`stat -c %b ${INCOMING}/sparse`)]).toEqual([contentsOf(from, DATA), "0"]);
  });

  test("a volume export fails if a file cannot be read, and both tar and a volume import reject the partial archive", async () => {
    write("head -c 100000 /dev/urandom > 0; cp 0 z");
    // tar would skip the default file, because it looks like one hole. Nobody can open this one for reading.
    failReads("/proc/sys/vm/drop_caches");
    const chunks: Uint8Array[] = [];
    const read = async (): Promise<void> => {
      for await (const chunk of volumes.exportArchive(from.node, VOLUME)) chunks.push(chunk);
    };
    await expect(read()).rejects.toThrow("a/large: Cannot open");
    const archive = Buffer.concat(chunks);
    expect(spawnSync("tar", ["-t"], { input: archive }).status).toBe(2);
    await expect(Array.fromAsync(validateTarStream("import", chunksOf(archive)))).rejects.toThrow("cut off");
  });
});

test.each([
  ["tar: ./a: Warning: Read error at byte 0, while reading 10240 bytes: Input/output error", false],
  ["find: './a': Input/output error", false],
  ['rsync: [sender] read errors mapping "/data/a": Input/output error (5)', false],
  ['rsync: [sender] read errors mapping "/data/a": No data available (61)', true],
  ["tar: ./a: file changed as we read it", true],
])(
  "only certain errors from copying a volume are tolerated while its services are running (message: %s, tolerated: %s)",
  (line, expected) => {
    expect([isHarmlessFileError(line, false), isHarmlessFileError(line, true)]).toEqual([expected, false]);
  },
);

describe("an import", () => {
  test.each([
    ["file", "2750"],
    [".", "711"],
  ])(
    "importing an archive of %s into a volume counts the replaced files, and gives the top folder the mode %s",
    async (path, mode) => {
      write("chmod 2750 .");
      const archive = chunksOf(tarOf("chmod 711 .; touch file", path));
      expect(await volumes.importArchive(from.node, VOLUME, archive)).toMatchObject({ replacedFiles: 2 });
      expect(from.sh(`stat -c %a ${INCOMING}; ls ${INCOMING}`)).toBe(`${mode}\nfile`);
    },
  );

  test("a volume import changes nothing if the old and new data do not both fit, unless the user allows deleting the unused old data", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 50M /dev/zero > ${DATA}/old; head -c 12M /dev/zero > new; tar -cf new.tar new`);
    const receive = (mayDelete: boolean): Promise<unknown> =>
      volumes.importArchive(
        to.node,
        VOLUME,
        chunksOf(readFileSync(`${to.root}/new.tar`)),
        mayDelete ? { neededBytes: 13e6 } : undefined,
      );
    await expect(receive(false)).rejects.toMatchObject({
      kind: "no_space",
      hint: expect.stringContaining("--delete-previous"),
    });
    to.users = [{ ...CONTAINER, labels: { "davit.task": "t" } }];
    await expect(receive(true)).rejects.toThrow("container db uses it");
    expect(to.sh(`ls volumes; ls ${DATA}`)).toBe("data\nold");
    to.users = [];
    expect(await receive(true)).toEqual({ replacedFiles: 1, isPreviousDataDeleted: true });
    expect(to.sh(`ls ${DATA}; ls ${INCOMING}`)).toBe("new");
  });

  test("a volume import does not delete the previous data if a task has had it during the upload", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 50M /dev/zero > ${DATA}/old; head -c 12M /dev/zero > new; tar -cf new.tar new`);
    let nowMs = 1;
    const ports = { volumes: to.volumes, disk: createVolumeDisk(), clock: { nowMs: () => nowMs++ }, newId: () => "id" };
    const store = new VolumeStore({ ...ports, clusterId: "c" });
    await store.assignRole({ volume: "data", assignment: { role: "primary" } });
    const archive = readFileSync(`${to.root}/new.tar`);
    async function* upload(): AsyncGenerator<Uint8Array> {
      yield archive.subarray(0, 512);
      await vi.waitFor(() => to.sh(`ls ${INCOMING}`), { timeout: 30_000 });
      await store.releaseTask([{ name: "data" } as VolumeAssignment]);
      yield* chunksOf(archive.subarray(512));
    }
    await expect(volumes.importArchive(to.node, VOLUME, upload(), { neededBytes: 13e6 })).rejects.toMatchObject({
      kind: "data_changed",
    });
    expect(to.sh(`ls volumes; ls ${DATA}`)).toBe("data\nold");
  });

  test("when a volume import fails after deleting the previous data, the error says that this data was deleted", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 54M /dev/zero > ${DATA}/old; head -c 20M /dev/zero > new; tar -cf new.tar new`);
    const ports = { volumes: to.volumes, disk: createVolumeDisk(), clock: { nowMs: () => 1 }, newId: () => "id" };
    const store = new VolumeStore({ ...ports, clusterId: "c" });
    const FIRST = nextLineage("g1");
    const admit = (lineage: Lineage): Promise<unknown> =>
      store.assignRole({ volume: "data", assignment: { role: "primary", lineage } });
    await admit(FIRST);
    const cutOff = validateTarStream("import", chunksOf(readFileSync(`${to.root}/new.tar`).subarray(0, 16_000_000)));
    await expect(volumes.importArchive(to.node, VOLUME, cutOff, { neededBytes: 21e6 })).rejects.toThrow(
      /cut off.*the volume is empty/,
    );
    expect(await store.list()).toEqual([]);
    await expect(admit(FIRST)).rejects.toThrow("--delete-previous that has not finished");
    await admit(nextLineage("g2", FIRST));
    expect(await store.list()).toHaveLength(1);
  });

  test("a volume import deletes nothing for an archive that cannot fit even without the previous data", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 54M /dev/zero > ${DATA}/old; head -c 20M /dev/zero > new; tar -cf new.tar new`);
    const archive = chunksOf(readFileSync(`${to.root}/new.tar`));
    await expect(volumes.importArchive(to.node, VOLUME, archive, { neededBytes: 70e6 })).rejects.toThrow(
      "nothing was changed",
    );
    expect(to.sh(`ls ${DATA}`)).toBe("old");
  });
});

test("a replica sync creates no hard links to existing data on the target node if that data must be kept", async () => {
  await sync();
  activateReplica();
  expect(await replicas.sync(from.node, to.node, VOLUME, false, true)).toBe(true);
  await replicas.verify(from.node, to.node, VOLUME);
  expect(contentsOf(to, COPYING)).toBe(contentsOf(from, DATA));
  expect(to.sh(`find ${COPYING} -type f -links +1`).trim()).toBe("");
});

test.each([
  ["that folder", "$(stat -c %i _data)", "accepted"],
  ["another folder, as on a clone", "1", "a volume data exists on the target node"],
])(
  "a volume may move onto existing data only if the history file on the target node describes that data's folder (file describes: %s)",
  async (_, inode, expected) => {
    const file = { clusterId: "c", inode: "%s", legacyTransfer: "", history: { lineage: { supersedes: [] } } };
    to.sh(
      `mkdir -p ${DATA}; cd volumes/data; touch _data/x; printf '${JSON.stringify(file)}' ${inode} > davit-history.json`,
    );
    expect(await checkMove().then(() => "accepted", String)).toContain(expected);
  },
);

test("the programs that move a volume run with low priority on both nodes, except in the last pass", async () => {
  const lowPriorityOperations = (): readonly string[] => [from, to].flatMap((host) => [...host.lowPriorityOperations]);
  await copy();
  expect(lowPriorityOperations()).toEqual(expect.arrayContaining(["scanChanges", "sendFiles", "receiveFiles"]));
  for (const host of [from, to]) host.lowPriorityOperations.clear();
  write("echo 2 > small");
  await copy(true);
  expect(lowPriorityOperations()).toEqual([]);
});

test("a node lists the backups that it has recorded next to a volume's data, newest first", async () => {
  expect(await volumes.recordedSnapshots(from.node, VOLUME)).toEqual([]);
  for (const snapshot of ["first", "last"]) await recordSnapshotId(`${from.root}/${DATA}`, snapshot);
  expect(await volumes.recordedSnapshots(from.node, VOLUME)).toEqual(["last", "first"]);
});

test("an import is refused at once if a container that davit does not manage uses the volume", async () => {
  to.users = [CONTAINER];
  const archive = chunksOf(new Uint8Array(1_024));
  await expect(volumes.importArchive(to.node, VOLUME, archive)).rejects.toThrow("davit does not manage that container");
});

test("an archive that tar cannot unpack does not count as an outage", async () => {
  to.sh("touch a; tar -cf bad.tar a; rm a; mkdir a; touch a/b; tar -rf bad.tar a/b; rm -r a");
  const archive = chunksOf(readFileSync(`${to.root}/bad.tar`));
  await expect(volumes.importArchive(to.node, VOLUME, archive)).rejects.toMatchObject({ code: "conflict" });
});

test("old data cannot be brought back on a full disk, nor replaced data while a container has it", async () => {
  mountDisk(to, "size=1m");
  to.sh(`mkdir -p ${DATA}`);
  await volumes.checkOldData(to.node, "data");
  to.users = [CONTAINER];
  await expect(volumes.checkOldData(to.node, "data", "old")).rejects.toThrow("davit does not manage that container");
  to.users = [{ ...CONTAINER, state: "exited" }];
  await expect(volumes.checkOldData(to.node, "data", "old")).rejects.toThrow("container 1 mounts volume old");
  to.sh("cat /dev/zero > volumes/other 2>/dev/null || true");
  await expect(volumes.checkOldData(to.node, "data")).rejects.toThrow("its disk is full");
  expect(to.sh("ls volumes/data")).toBe("_data");
});

test("a mount protects its own volume, also behind a link, and not another engine's volume of that name", async () => {
  const volumeAt = (path: string) => ({ name: "data", path, driver: "local", labels: {}, options: {} });
  from.sh(`mv volumes $'my \\t\\\\disk'; ln -s $'my \\t\\\\disk' volumes`);
  onTestFinished(() => void from.sh(`rm volumes; mv $'my \\t\\\\disk' volumes`));
  to.sh(`mkdir -p ${DATA}`);
  failReads();
  await expect(checkIsPlainFolder(volumeAt(`${from.sh("pwd")}/${DATA}`))).rejects.toThrow(
    "my \t\\disk/data/_data/a/large. Unmount it first",
  );
  await expect(checkIsPlainFolder(volumeAt(`${to.sh("pwd")}/${DATA}`))).resolves.toBeUndefined();
});
