// Tests moves and replicas from the coordinator's clients to the agent's operations, with the real rsync. The tests
// change owners and mount a small disk, so they need root.

import { describe, expect, onTestFinished, test } from "vitest";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { recordSnapshotId } from "#workers/agent/volumes/backup/known-snapshots.ts";
import { isHarmlessFileError } from "#workers/agent/volumes/base/file-errors.ts";
import { checkIsPlainFolder } from "#workers/agent/volumes/base/plain-folder.ts";
import { CHANGES } from "../sample-files.ts";
import { CONTAINER, contentsOf, COPYING, DATA, INCOMING, mountDisk, useTwoNodes, VOLUME } from "./two-nodes.ts";

const { from, to, input, volumes, replicas, write, failReads, fill } = useTwoNodes();

const copy = (isLast = false): Promise<boolean> => volumes.copy(from.node, to.node, VOLUME, isLast);
const sync = (): Promise<boolean> => replicas.sync(from.node, to.node, VOLUME, false);
const activateReplica = (): string =>
  to.sh(`rm -rf ${DATA}; mkdir -p volumes/data; mv ${COPYING} ${DATA}; rm -r volumes/davit-copying-v1`);
const checkMove = (isKnown = false): Promise<void> => volumes.checkMove(from.node, to.node, [VOLUME], () => isKnown);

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

  test("a pass of a volume move reports what it has sent, and whether there was anything to send", async () => {
    write("rm small");
    const reports: BackupProgress[] = [];
    const onProgress = (progress: BackupProgress): void => void reports.push(progress);
    const pass = (): Promise<boolean> => volumes.copy(from.node, to.node, VOLUME, false, { onProgress });
    expect(await pass()).toBe(true);
    expect(new Set(reports.map(({ totalBytes }) => totalBytes))).toEqual(new Set([100_000]));
    await pass();
    reports.length = 0;
    expect([await pass(), reports]).toEqual([false, []]);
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
    from.beforeOperation = (name) => {
      if (name === "sendFiles") write("rm -f brief");
    };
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

  test("the last pass of a volume move checks the copy even if the volume has not changed", async () => {
    await copy();
    await copy();
    to.sh(`rm ${INCOMING}/a/large`);
    await expect(copy(true)).rejects.toThrow("the copy of data on n2 differs from the data on n1");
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
  from.beforeOperation = (name) => {
    if (name === "sendFiles") write("head -c 8000000 /dev/urandom > small");
  };
  await expect(copy()).rejects.toMatchObject({ code: "conflict", kind: "no_space" });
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
