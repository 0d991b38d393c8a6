// Tests when a volume backup with restic is refused, fails or warns, and how the snapshot of a failed backup is marked.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { holdMoment } from "#workers/agent/volumes/moment/held-moments.ts";
import { DATA, OPTIONS, useFakeRestic } from "./fake-restic.ts";
import { localContext, localRepositoryClient, localRestic } from "./local-restic.ts";

const { host, restic, place, backUp, hasForgotten } = useFakeRestic();

test("a backup and a restore refuse a Docker volume that mounts a folder of the host, although davit knows of no driver options", async () => {
  const onHostFolder = localRestic(host, [], { type: "none", o: "bind", device: "/srv" });
  await expect(onHostFolder.backUp(place, OPTIONS)).rejects.toThrow("the 'device' option");
  expect(host.sh("ls repo")).toBe("");
  await backUp();
  await expect(onHostFolder.restore(place, "data", "latest")).rejects.toThrow("the 'device' option");
});

test.each([
  ["0.14", { Op: "open", Path: "_data/top", Err: 13 }, place],
  ["0.18", { message: "/v/_data/top: open _data/top: permission denied" }, place],
])(
  "with restic %s, a backup with many unreadable files fails, and no old backup is removed",
  async (_, error, target) => {
    const errors = Array.from({ length: 2_000 }, (_unused, at) => ({ error, item: `/v/_data/no such file ${at}` }));
    await expect(backUp(errors, target)).rejects.toThrow(/n1: no such file 0 \(permission denied\), .* and 1997 more/);
    expect(hasForgotten()).toBe(false);
  },
);

test("a volume backup succeeds even if files are deleted or replaced during the backup", async () => {
  // The loop waits for the next tick of the kernel's clock.
  host.sh(`echo 'touch -d "0.02 seconds" old; until [ top -nt old ]; do rm top; touch top; done' > during-backup`);
  await backUp([
    { error: { Op: "lstat", Path: "_data/gone", Err: 2 }, item: "/v/_data/gone" },
    { error: { message: "lstat _data/gone: no such file or directory" }, item: "/v/_data/gone" },
    { error: {}, item: "_data/gone\nfor good" },
    { error: {}, item: "_data/a/file/gone" },
    { error: {}, item: "_data/top" },
  ]);
  expect(hasForgotten()).toBe(true);
});

test("a backup refuses a volume whose folder is a symbolic link, because restic would store only the link", async () => {
  host.sh(`mv ${DATA} volumes/data/elsewhere; ln -s elsewhere ${DATA}`);
  await expect(backUp()).rejects.toThrow("is a symbolic link, so a backup would have no files");
  expect(host.sh("ls repo")).toBe("");
});

test("when restic reports an error without a reason for a file that still exists, the backup fails", async () => {
  const errors = ["_data/gone\nfor good", "_data/a"].map((item) => ({ error: {}, item }));
  await expect(backUp(errors)).rejects.toThrow("cannot read these files on n1: a. ");
});

test("a backup fails if restic reports missing files in a format that davit does not recognise", async () => {
  await expect(backUp([{ message_type: "other" }])).rejects.toThrow("restic did not name the unreadable files");
});

test("the snapshot of a failed backup is listed as incomplete, and can be restored only by its ID", async () => {
  const errors = [{ error: { Err: 5 }, item: "_data/top" }];
  const restored = async (snapshot: string): Promise<string> => {
    await restic.restore(place, "data", snapshot);
    return host.sh("cat volumes/davit-incoming-v1/_data/top");
  };
  await expect(backUp(errors)).rejects.toThrow("top (input/output error)");
  await expect(restored("latest")).rejects.toThrow("davit volume restore data --snapshot 00000000");
  await backUp();
  host.sh(`echo 2 > ${DATA}/top`);
  await expect(backUp(errors)).rejects.toThrow("top (input/output error)");
  expect((await restic.listSnapshots(place)).map(({ isIncomplete }) => isIncomplete)).toEqual([true, undefined, true]);
  expect([await restored("latest"), await restored("00000002")]).toEqual(["1", "2"]);
});

test("if a repository lock prevents marking a failed backup as incomplete, restores skip that backup, and it is marked before old backups are removed", async () => {
  const { snapshot: lastCompleteSnapshotId } = await backUp();
  host.sh(`touch locked; rm forgot; echo 2 > ${DATA}/top`);
  await expect(backUp([{ error: { Err: 5 }, item: "_data/top" }])).rejects.toThrow("could not be marked");
  const afterFailure = {
    ...place,
    failedBackups: {
      volumeId: "v1",
      lastCompleteSnapshotId,
      span: { fromMs: 0, untilMs: Infinity },
      untaggedSnapshotIds: [],
    },
  };
  await restic.restore(afterFailure, "data", "latest");
  expect(host.sh("cat volumes/davit-incoming-v1/_data/top; : >errors")).toBe("1");
  const { untaggedSnapshotIds = [] } = await restic.backUp(afterFailure, OPTIONS);
  expect([untaggedSnapshotIds, hasForgotten()]).toEqual([["00000001"], false]);
  host.sh("rm locked");
  await restic.backUp({ ...place, failedBackups: { untaggedSnapshotIds } }, OPTIONS);
  const marks = (await restic.listSnapshots(place)).map(({ isIncomplete }) => isIncomplete === true);
  expect([marks, hasForgotten()]).toEqual([[false, true, false, false], true]);
});

test("backups that another cluster makes while the volume's own fail are not marked as incomplete", async () => {
  const { snapshot: lastCompleteSnapshotId } = await backUp();
  await backUp([], { ...place, volumeId: "other" });
  const span = { fromMs: 0, untilMs: Infinity };
  await backUp([], {
    ...place,
    failedBackups: { volumeId: "v1", lastCompleteSnapshotId, span, untaggedSnapshotIds: [] },
  });
  expect((await restic.listSnapshots(place)).map(({ isIncomplete }) => isIncomplete === true)).toEqual([
    false,
    false,
    false,
  ]);
});

test("a restic snapshot that is newer than the last recorded backup is restored, provided no backup failed when it was taken", async () => {
  const { snapshot: lastCompleteSnapshotId } = await backUp();
  await backUp();
  const failedBackups = { lastCompleteSnapshotId, span: { fromMs: 0, untilMs: 1 }, untaggedSnapshotIds: [] };
  expect((await restic.restore({ ...place, failedBackups }, "data", "latest")).id).toBe("00000001");
});

test("a backup warns if the service has files in a VOLUME of its image below the volume", async () => {
  const mounts = [
    { volume: "data", target: "/data" },
    { volume: "davit-image-volume.db", target: "/data/db" },
  ];
  host.sh("mkdir -p volumes/davit-image-volume.db/_data/table");
  const client = localRestic(host, [{ id: "db", name: "db", state: "running", labels: {}, mounts }]);
  expect((await client.backUp(place, OPTIONS)).warnings.join()).toMatch(/files in \/data\/db .* backup lacks them/);
});

test("after a backup, a file that was written meanwhile has a new ctime, so that restic reads it again", async () => {
  const attributesOf = (file: string): string => host.sh(`stat -c '%a %y|%z' ${DATA}/${file}`);
  const untouched = attributesOf("a/file");
  host.sh(`chmod 4750 ${DATA}/top`);
  // The loop waits for the next tick of the kernel's clock.
  const script = "echo 2 > top; stat -c '%a %y|%z' top > ../seen; until [ ../seen -nt top ]; do touch ../seen; done";
  writeFileSync(join(host.root, "during-backup"), script);
  await backUp();
  const [seen, now] = [host.sh(`cat ${DATA}/../seen`).split("|"), attributesOf("top").split("|")];
  expect([now[0], now[1] === seen[1], attributesOf("a/file")]).toEqual([seen[0], false, untouched]);
});

test("the cluster's backup of a moment also renews the ctime of a file that was written meanwhile", async () => {
  const script = "echo 2 > top; stat -c %z top > ../seen; until [ ../seen -nt top ]; do touch ../seen; done";
  const readMoment = async (): Promise<string | undefined> => {
    const [held, input] = [Promise.withResolvers<void>(), new PassThrough()];
    const context = { ...localContext(host, []), input, output: async () => held.resolve() };
    const holding = holdMoment(context, { volumes: ["data"], sharedId: "m1" });
    await held.promise;
    const request = {
      volume: "data",
      hooks: OPTIONS.hooks,
      refuseIfEmpty: false,
      isIndexed: true,
      momentId: "m1",
    } as const;
    const { change } = await localRepositoryClient(host, []).run(place, "createSnapshot", request);
    input.end();
    await holding;
    return change;
  };
  expect(await readMoment()).toBeUndefined();
  writeFileSync(join(host.root, "during-backup"), script);
  expect(await readMoment()).toContain("top");
  expect(host.sh(`stat -c %z ${DATA}/top`)).not.toBe(host.sh(`cat ${DATA}/../seen`));
});

test.each([false, true])("a backup makes restic read unchanged files only on request (%s)", async (readsAllFiles) => {
  await restic.backUp(place, { ...OPTIONS, readsAllFiles });
  expect(host.sh("cat backup-args").includes("--force")).toBe(readsAllFiles);
});

test("a backup does not start if the disk of its repository has only the reserve left, but a restore does", async () => {
  await backUp();
  host.sh("touch at-reserve");
  await expect(backUp()).rejects.toThrow("the disk of the repository, /no-such-folder/data, is almost full");
  expect(host.sh("ls repo")).toBe((await restic.restore(place, "data", "latest")).id);
});

test("a running backup stops when the disk of its repository reaches the reserve, and removes no old backup", async () => {
  host.sh(`echo 'touch ${host.root}/at-reserve; tail -f /dev/null' >during-backup`);
  await expect(backUp()).rejects.toMatchObject({ code: "conflict", kind: "no_space" });
  expect(hasForgotten()).toBe(false);
});

test("a snapshot records the deployment and the images that wrote its data", async () => {
  const writtenBy = { deployment: 7, images: ["registry:5000/redis:7"] };
  await restic.backUp(place, { ...OPTIONS, writtenBy });
  expect(await restic.listSnapshots(place)).toMatchObject([writtenBy]);
});
