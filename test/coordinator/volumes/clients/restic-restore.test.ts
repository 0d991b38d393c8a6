// Tests restores of a volume with restic, and the trial restores that verify a backup.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { repositoryWithLockRetry } from "#coordinator/volumes/clients/restic-client.ts";
import { SNAPSHOT_FOLDER } from "#core/model/functions/function-files.ts";
import { LAST_BACKUP_FILE, parseLastBackup } from "#workers/agent/volumes/base/last-backup.ts";
import { fingerprintData } from "#workers/agent/volumes/store/previous-data.ts";
import { DATA, OPTIONS, useFakeRestic } from "./fake-restic.ts";
import { localContext, localRepositoryClient, localRestic } from "./local-restic.ts";

const { host, restic, place, backUp, targetWithForeignSnapshot } = useFakeRestic();

test("a restore refuses a volume whose folder is a symbolic link, before it reads the backup", async () => {
  await backUp();
  host.sh(`mv ${DATA} volumes/data/elsewhere; ln -s elsewhere ${DATA}`);
  await expect(restic.restore(place, "data", "latest")).rejects.toThrow("is a symbolic link");
  expect(host.sh("ls")).not.toContain("restore-args");
});

const RESTORED = "volumes/davit-incoming-v1/_data";

test("a restore uses a function's SQLite copies only if that backup made them, not if an interrupted backup left them", async () => {
  const restoredDatabase = async (): Promise<string> => {
    await restic.restore(place, "data", "latest");
    return host.sh(`cat ${RESTORED}/notes.db`);
  };
  const copies = join(host.root, DATA, SNAPSHOT_FOLDER);
  host.sh(`printf live >${DATA}/notes.db`);
  host.program("docker", `#!/bin/sh\nmkdir -p ${copies}; printf copy >${copies}/notes.db\n`);
  await restic.backUp(place, { ...OPTIONS, hooks: { services: ["shop_db"], before: ["copy"] } });
  expect(await restoredDatabase()).toBe("copy");
  await restic.backUp(place, { ...OPTIONS, hooks: { services: ["shop_asleep"], before: ["copy"] } });
  expect(await restoredDatabase()).toBe("live");
});

test("a restore puts a function's SQLite copies in place at once, with the mode of the databases and without their journals", async () => {
  await restic.backUp(place, OPTIONS);
  host.sh(`cd repo/*/_data; mkdir -p db ${SNAPSHOT_FOLDER}/db ${SNAPSHOT_FOLDER}/deleted
    for file in db/a db/a-wal db/a-shm db/a-journal db/other; do printf live >$file; done; chmod 660 db/a
    printf copy >${SNAPSHOT_FOLDER}/db/a; printf copy >${SNAPSHOT_FOLDER}/deleted/b`);
  await restic.restore(place, "data", "latest");
  expect(readdirSync(join(host.root, RESTORED)).filter((name) => name.startsWith(".davit"))).toEqual([]);
  expect(host.sh(`cd ${RESTORED}; grep -r . db deleted | sort; stat -c %a db/a`).trim().split("\n")).toEqual([
    "db/a:copy",
    "db/other:live",
    "deleted/b:copy",
    "660",
  ]);
});

test.each([
  ["a database's folder", `mkdir -p ${SNAPSHOT_FOLDER}/db; printf copy >${SNAPSHOT_FOLDER}/db/a; ln -s $OUTSIDE db`],
  ["a database", `mkdir ${SNAPSHOT_FOLDER}; printf copy >${SNAPSHOT_FOLDER}/db; ln -s $OUTSIDE/a db`],
  ["a SQLite copy", `mkdir ${SNAPSHOT_FOLDER}; printf live >db; chmod 666 db; ln -s $OUTSIDE/a ${SNAPSHOT_FOLDER}/db`],
  ["the folder of the SQLite copies", `ln -s $OUTSIDE ${SNAPSHOT_FOLDER}`],
])("a restore changes nothing outside the volume if %s is a symbolic link", async (_what, createFiles) => {
  await restic.backUp(place, OPTIONS);
  host.sh(`OUTSIDE=${host.root}/outside; mkdir -p outside; printf mine >outside/a; chmod 600 outside/a
    cd repo/*/_data; ${createFiles}`);
  await restic.restore(place, "data", "latest");
  expect(host.sh("stat -c %a outside/*; cat outside/a")).toBe("600\nmine");
});

/**
 * Waits before the backup, so that existing files are older than it by more than one kernel clock tick, and later
 * changes are newer.
 */
async function backUpLater(): Promise<void> {
  const untilLater = "touch -d '0.05 seconds' mark; until touch now; [ now -nt mark ]; do :; done";
  host.sh(untilLater);
  await backUp();
}

test.each([
  ["truncate -s 10 a/file", "a/file differs"],
  ["echo 2 > top", "top differs"],
  ["rm a/file", "a/file is missing"],
  ["mv a/file b/file", "a/file is missing, b/file differs"],
  ["ln -sf other link", "link differs"],
  ["rm link", "link is missing"],
  ["rm -r ./*", "a is missing, a/file is missing, b is missing and 3 more"],
])(
  "verifying a backup with a test restore fails and names the file if the restored data is damaged by: %s",
  async (damage, named) => {
    await backUpLater();
    host.sh(`echo '${damage}' > after-restore`);
    await expect(restic.verify(place)).rejects.toThrow(`have not changed since: ${named}.`);
    expect(host.sh("ls volumes")).toBe("data");
  },
);

test("verifying a backup with a test restore detects a missing file, even if its folder has changed since the backup", async () => {
  await backUpLater();
  host.sh(`touch ${DATA}/a/new; echo 'rm a/file' > after-restore`);
  await expect(restic.verify(place)).rejects.toThrow("a/file is missing");
});

test.each([
  "echo more >> a/file; rm b/file; mkdir new; touch new/file; mv top renamed",
  "touch -r top mark; echo 2 > top; touch -r mark top",
  "mv a c; mv b a; mkdir b; mv c b/c",
])("verifying a backup with a test restore ignores files that were changed after the backup by: %s", async (change) => {
  await backUpLater();
  host.sh(`cd ${DATA}; ${change}`);
  expect(await restic.verify(place)).toMatchObject({ files: 3 });
});

test("verifying a backup also compares files whose names are not UTF-8", async () => {
  host.sh(`echo 1 > ${DATA}/$'caf\\xe9'`);
  await backUpLater();
  expect(await restic.verify(place)).toMatchObject({ files: 4 });
  host.sh("echo 'rm caf*' > after-restore");
  await expect(restic.verify(place)).rejects.toThrow("is missing");
});

test("a sparse file that is larger than the disk is restored if restic can keep its holes, and refused otherwise", async () => {
  host.sh(`truncate -s 8T ${DATA}/disk.img`);
  await backUp();
  host.sh("rm -r state");
  await expect(restic.restore(place, "data", "latest")).rejects.toThrow("install restic 0.15");
  expect(host.sh("ls volumes; echo 0.18.0 >version")).toBe("data");
  await restic.restore(place, "data", "latest");
  expect(host.sh("cat restore-args")).toContain("--sparse");
});

test("a rollback of data that lacks space is not told to delete the newer data", async () => {
  host.sh(`mv volumes/data .; mount -t tmpfs -o size=10m tmpfs volumes; mv data volumes`);
  onTestFinished(() => void host.sh("umount -l volumes"));
  host.sh(`head -c 6M /dev/zero > ${DATA}/large`);
  const { run } = repositoryWithLockRetry(localRepositoryClient(host, []), place, []);
  const snapshot = { id: "1a2b3c4d", atMs: 0, bytes: 6 * 2 ** 20 };
  await expect(run("restoreSnapshot", { volume: "data", snapshot })).rejects.toMatchObject({
    code: "conflict",
    message: expect.stringMatching(/the disk has room for .* deletes old data$/),
  });
});

test("a volume restore is refused if the old and restored data do not both fit, unless the user allows deleting the old data, which nothing has changed since", async () => {
  host.sh(`mv volumes/data .; mount -t tmpfs -o size=10m tmpfs volumes; mv data volumes`);
  onTestFinished(() => void host.sh("umount -l volumes"));
  host.sh(`head -c 6M /dev/zero > ${DATA}/large`);
  await backUp();
  host.sh("rm -r state");
  const withoutUsers = localRestic(host, []);
  await expect(withoutUsers.restore(place, "data", "latest")).rejects.toThrow("add --delete-previous");
  await expect(withoutUsers.verify(place)).rejects.toThrow(/deletes old data$/);
  const fingerprint = (): Promise<string> => fingerprintData(localContext(host, []), "data");
  const beforeWrite = await fingerprint();
  host.sh(`echo later > ${DATA}/a/later`);
  await expect(withoutUsers.restore(place, "data", "latest", beforeWrite)).rejects.toMatchObject({
    kind: "data_changed",
  });
  await expect(restic.restore(place, "data", "latest", await fingerprint())).rejects.toThrow(
    "container other_app, shop_db uses it",
  );
  host.sh("touch missing-pack");
  await expect(withoutUsers.restore(place, "data", "latest", await fingerprint())).rejects.toThrow(
    "cannot be read completely",
  );
  host.sh(`rm missing-pack; echo 'echo more >> ${DATA}/a/later; rm during-dump' > during-dump`);
  await expect(withoutUsers.restore(place, "data", "latest", await fingerprint())).rejects.toThrow("used or changed");
  host.sh(`mv ${DATA}/large volumes/other`);
  await expect(withoutUsers.restore(place, "data", "latest", await fingerprint())).rejects.toThrow(/deletes old data$/);
  expect(host.sh(`cat ${DATA}/top; mv volumes/other ${DATA}/large`)).toBe("1");
  await withoutUsers.restore(place, "data", "latest", await fingerprint());
  expect(host.sh(`ls ${DATA}; ls volumes/davit-incoming-v1/_data`)).toBe("a\nb\nlarge\nlink\ntop");
});

test("a restore and a trial restore fail if the repository has lost the last backup, unless the user names an older one", async () => {
  const { snapshot } = await backUp();
  const [{ atMs } = expect.fail("no backup")] = await restic.listSnapshots(place);
  const target = { ...place, lastBackup: { snapshot: "abcdef12", atMs: atMs + 1 } };
  await expect(restic.verify(target)).rejects.toThrow("the last backup, abcdef12, is gone from the repository");
  await expect(restic.restore(target, "data", "latest")).rejects.toThrow(`--snapshot ${snapshot}`);
  expect((await restic.restore(target, "data", snapshot)).id).toBe(snapshot);
  // A restored coordinator may know only a backup that `keep` has removed since.
  await restic.verify({ ...place, lastBackup: { snapshot: "abcdef12", atMs: atMs - 1, mayBeOutdated: true } });
  await restic.verify({ ...place, lastBackup: { snapshot, atMs: atMs + 1 } });
});

test("a node records where its last backup went, and a restore from another repository does not pass an older one for it", async () => {
  const { snapshot } = await restic.backUp(place, { ...OPTIONS, repository: "n2:/new" });
  const note = parseLastBackup(host.sh(`cat ${DATA}/../${LAST_BACKUP_FILE}`)) ?? expect.fail("no note");
  expect(note).toMatchObject({ repository: "n2:/new", snapshot });
  const lastBackup = { snapshot: "abcdef12", atMs: note.atMs + 1, otherRepository: "n2:/new" };
  await expect(restic.restore({ ...place, lastBackup }, "data", "latest")).rejects.toThrow("data --from n2:/new");
});

test("the newer backup of another cluster is neither restored nor verified in place of the volume's own", async () => {
  const target = await targetWithForeignSnapshot("1 hour");
  const { lastBackup = expect.fail("no backup") } = target;
  await expect(restic.restore(target, "data", "latest")).rejects.toThrow(`--snapshot ${lastBackup.snapshot}`);
  await restic.verify(target);
  expect(host.sh("cat restore-args")).toContain(lastBackup.snapshot);
  const afterCoordinatorRestore = { ...target, lastBackup: { ...lastBackup, mayBeOutdated: true as const } };
  expect((await restic.restore(afterCoordinatorRestore, "data", "latest")).id).toBe("f0");
  host.sh(`rm -r repo/${lastBackup.snapshot}`);
  await expect(restic.verify(target)).rejects.toThrow("is gone from the repository");
});

test("a restore is refused before its download if a container that davit does not manage uses the volume", async () => {
  await backUp();
  const client = localRestic(host, [{ id: "look", name: "look", state: "running", labels: {} }]);
  await expect(client.restore(place, "data", "latest")).rejects.toThrow("davit does not manage that container");
  expect(host.sh("ls volumes")).toBe("data");
});
