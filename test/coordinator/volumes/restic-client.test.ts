// Tests backups, restores and verifications from the coordinator's client down to the agent's operations. A small fake
// restic prints in the formats of restic 0.12 to 0.18.

import { readdirSync, realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { recentBackups } from "../../../src/core/backups/recent-backups.ts";
import { recoveryPassword } from "../../../src/auth/recovery-key.ts";
import type { VolumeOperations } from "../../../src/coordinator/agent-client/volume-operations.ts";
import { createLegacyRestic } from "../../../src/coordinator/volumes/legacy/restic-runner.ts";
import { type BackupTarget, createRepositoryClient } from "../../../src/coordinator/volumes/repository-client.ts";
import type { BackupOutcome } from "../../../src/coordinator/volumes/restic-client.ts";
import { installRestic, newestCommonFormat } from "../../../src/coordinator/volumes/restic-installation.ts";
import { suggestsDataLoss } from "../../../src/core/backups/plan-backup.ts";
import type { PreviousBackup } from "../../../src/core/backups/volume-backups.ts";
import { SNAPSHOT_FOLDER } from "../../../src/core/model/function-files.ts";
import type { BackupHooks } from "../../../src/core/protocol/backup-calls.ts";
import type { HostCommands } from "../../../src/ports/host-shell.ts";
import { checkBackupFolder } from "../../../workers/agent/volumes/backup/check-folder.ts";
import { storeRepository } from "../../../workers/agent/volumes/backup/remote-init.ts";
import { LAST_BACKUP_FILE, parseLastBackup } from "../../../workers/agent/volumes/last-backup.ts";
import { localHosts, LocalNode } from "./local-hosts.ts";
import { fingerprintData } from "../../../workers/agent/volumes/previous-data.ts";
import { localContext, localRestic } from "./local-restic.ts";

const host = new LocalNode("n1");
const restic = localRestic(
  host,
  ["other_app", "shop_db"].map((id) => ({
    id,
    name: id,
    state: "running",
    labels: { "davit.service": id, "davit.task": id },
  })),
);
const place: BackupTarget = {
  node: host.node,
  volumeId: "v1",
  sourceVolumeName: "data",
  repository: { kind: "directory", path: "/no-such-folder" },
  secrets: {},
};
const oldPlace = { ...place, hasOldAgent: true };
const OPTIONS = {
  retentionPolicy: { last: 1 },
  hooks: { services: [] },
  refuseIfEmpty: true,
  heldUntilMs: () => -Infinity,
};
const DATA = "volumes/data/_data";

/**
 * A fake restic whose snapshots are folders in repo/. The files `errors`, `during-backup` and `after-restore` inject
 * failures.
 */
const RESTIC = `#!/bin/bash
cd ${host.root}
[ $1 != version ] || { echo "restic $(cat version) compiled with go1.19"; exit; }
shift 5; [ $1 != -o ] || shift 2
for last; do :; done
echo "$RESTIC_PASSWORD" >>tried
[ $1 != init ] || [ -e password ] || printf %s "$RESTIC_PASSWORD" >password
[ ! -e password ] || printf %s "$RESTIC_PASSWORD" | cmp -s - password || printf %s "$RESTIC_PASSWORD" | cmp -s - password2 || { echo "Fatal: wrong password or no key found" >&2; exit 1; }
case $1 in
  backup) echo "$@" >backup-args; id=0000000$(ls repo | wc -l); mkdir repo/$id; cp -a ${DATA} repo/$id; date -u +%FT%T.%NZ >repo/$id/time
    printf '%s\\n' "$@" | sed -n 's/^--exclude=\\(.*\\)/"\\1"/p' | paste -sd, >repo/$id/excludes
    printf '%s\\n' "$@" | sed -n 's/^--tag=\\(.*\\)/"\\1"/p' >repo/$id/tags
    (cd ${DATA}; sh ${host.root}/during-backup)
    echo '{"message_type":"summary","snapshot_id":"'$id'","total_bytes_processed":'$(find repo/$id/_data -type f -size +0 | wc -l)',"data_added":1}'
    [ ! -s errors ] || { cat errors >&2; exit 3; } ;;
  tag) [ ! -e locked ] || { echo "repository is locked" >&2; exit 1; }; echo '"'$3'"' >repo/$last/tags ;;
  forget) [ ! -e stale-lock -a ! -e locked ] || { echo "repository is already locked by PID 7 on n9" >&2; exit 1; }; 
    if [ $2 = --dry-run ]; then echo "$@" >policy; echo '[{"remove":null},{"remove":[{"short_id":"0a","time":"1970-01-01T00:00:01Z"},{"short_id":"0b","time":"1970-01-01T00:00:02Z"}]}]'; else echo "$@" >forgot; fi ;;
  key) cp $last password2; echo added >>keys ;;
  dump) [ ! -e missing-pack ] || { echo "Load(<data/6e15>, 9, 0) failed: file does not exist" >&2; exit 1; }; ls repo/$2$3; [ ! -e during-dump ] || sh during-dump ;;
  unlock) rm -f stale-lock ;;
  stats) echo '{"total_size":'$(du -sb repo/$last/_data | cut -f1)'}' ;;
  snapshots) while [ -e offline ]; do echo "Stat(<config/>) returned error, retrying after 1s: connection refused" >&2; done
    [ ! -e unlistable ] || { echo "Fatal: timeout" >&2; exit 1; }
    echo "removing 1 old cache dirs from /var/lib/davit/restic"; for id in $(ls repo); do echo '{"short_id":"'$id'","time":"'$(cat repo/$id/time)'","tags":['$(cat repo/$id/tags 2>/dev/null)'],"excludes":['$(cat repo/$id/excludes 2>/dev/null)']}'; done | paste -sd, | sed 's/.*/[&]/' ;;
  restore) echo "$@" >restore-args; cp -a repo/$2/_data $last; cd $last/_data; sh ${host.root}/after-restore ;;
esac`;

beforeEach(() => {
  host.reset();
  host.program("restic", RESTIC);
  host.program("unshare", '#!/bin/sh\nshift 5\nexec restic "$@"\n');
  for (const name of ["systemctl", "sync"]) host.program(name, "#!/bin/sh\n");
  host.sh(`mkdir -p repo ${DATA}/{a,b}; touch during-backup after-restore; echo 0.14.0 >version; cd ${DATA}
    head -c 1000 /dev/urandom > a/file; echo other > b/file; echo 1 > top; ln -s top link`);
});
afterAll(() => host.remove());

function backUp(errors: readonly object[] = [], target = place): ReturnType<typeof restic.backUp> {
  const lines = errors.map((error) => `${JSON.stringify({ message_type: "error", during: "archival", ...error })}\n`);
  writeFileSync(join(host.root, "errors"), lines.join(""));
  return restic.backUp(target, OPTIONS);
}

/** Returns the target as the coordinator knows it after this backup. */
function after({ snapshot, seenSnapshots = [] }: BackupOutcome, target = place): BackupTarget {
  return { ...target, lastBackup: { snapshot, atMs: Date.now(), seenSnapshots } };
}

/** Returns options that hold all backups if the new one suggests a loss of data since this one. */
function comparedWith(fields: Partial<PreviousBackup>): Parameters<typeof restic.backUp>[1] {
  const previous = { snapshot: "aa", atMs: 0, bytes: 0, ...fields };
  return { ...OPTIONS, heldUntilMs: (found) => (suggestsDataLoss(previous, found, true) ? Infinity : -Infinity) };
}

const hasForgotten = (): boolean => host.sh("ls").includes("forgot");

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
  ["0.14 on an old agent", { Op: "open", Path: "_data/top", Err: 13 }, oldPlace],
])(
  "with restic %s, a backup with many unreadable files fails, and no old backup is removed",
  async (_, error, target) => {
    const errors = Array.from({ length: 2_000 }, (_unused, at) => ({ error, item: `/v/_data/no such file ${at}` }));
    await expect(backUp(errors, target)).rejects.toThrow(/n1: no such file 0 \(permission denied\), .* and 1997 more/);
    expect(hasForgotten()).toBe(false);
  },
);

test.each([
  ["new", place],
  ["old", oldPlace],
])(
  "a volume backup on a node with the %s agent version succeeds even if files are deleted or replaced during the backup",
  async (_, target) => {
    // The loop waits for the next tick of the kernel's clock.
    host.sh(`echo 'touch -d "0.02 seconds" old; until [ top -nt old ]; do rm top; touch top; done' > during-backup`);
    await backUp(
      [
        { error: { Op: "lstat", Path: "_data/gone", Err: 2 }, item: "/v/_data/gone" },
        { error: { message: "lstat _data/gone: no such file or directory" }, item: "/v/_data/gone" },
        { error: {}, item: "_data/gone\nfor good" },
        { error: {}, item: "_data/a/file/gone" },
        { error: {}, item: "_data/top" },
      ],
      target,
    );
    expect(hasForgotten()).toBe(true);
  },
);

test("a backup refuses a volume whose folder is a symbolic link, because restic would store only the link", async () => {
  host.sh(`mv ${DATA} volumes/data/elsewhere; ln -s elsewhere ${DATA}`);
  await expect(backUp()).rejects.toThrow("is a symbolic link, so a backup would have no files");
  expect(host.sh("ls repo")).toBe("");
});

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

test("a backup removes no old backup while all are held, as for a restore that waits", async () => {
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => Infinity });
  expect(hasForgotten()).toBe(false);
});

test("a backup that is much smaller than the last one removes no old backup", async () => {
  await restic.backUp(place, comparedWith({ bytes: 200 }));
  expect(hasForgotten()).toBe(false);
});

test("the last backup before a small volume was emptied and filled again stays for a week", async () => {
  const good = await backUp();
  // This is the time of 0b, which the policy calls expired.
  host.sh(`echo 1970-01-01T00:00:02Z >repo/${good.snapshot}/time`);
  host.sh(`rm ${DATA}/a/file; head -c 1000 /dev/zero > ${DATA}/a/file`);
  const refilled = await restic.backUp(after(good, place), comparedWith({ bytes: good.bytes, files: 3 }));
  expect(host.sh("cat forgot").trim()).toBe("forget 0a");
  host.sh(`date -u -d '8 days ago' +%FT%T.%NZ >repo/${refilled.snapshot}/time`);
  await backUp([], after(refilled, place));
  expect(host.sh("cat forgot").trim()).toBe("forget 0a 0b");
});

test.each([
  [{ last: 3 }, "--keep-last=3 --keep-daily=8"],
  [{ daily: 30 }, "--keep-daily=30"],
])("an old agent gets `keep: %j` with the days of a week", async (retentionPolicy, flags) => {
  await restic.backUp(oldPlace, { ...OPTIONS, retentionPolicy });
  expect(host.sh("cat forgot")).toContain(`host,tags --prune ${flags}`);
});

test("a policy without a count above 0 removes no backup", async () => {
  await restic.backUp(place, { ...OPTIONS, retentionPolicy: { last: 0 } });
  expect(hasForgotten()).toBe(false);
});

test("the retention policy does not remove backups of a volume's earlier data", async () => {
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => 2_000 });
  expect(hasForgotten()).toBe(false);
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => 1_000 });
  expect(host.sh("cat forgot").trim()).toBe("forget 0b --prune");
});

test("a volume backup deletes no older backups if the volume's disk was reverted to a state from before the last backup", async () => {
  const options = { ...OPTIONS, retentionPolicy: {} };
  await restic.backUp(place, options);
  host.sh("cp -a volumes earlier");
  const last = await restic.backUp(place, options);
  host.sh("rm -r volumes; mv earlier volumes");
  const next = await restic.backUp(after(last), comparedWith({ snapshot: last.snapshot, isNotedOnNode: true }));
  expect(next.foreignSnapshot).toBeUndefined();
  expect(hasForgotten()).toBe(false);
  await restic.backUp(after(next), comparedWith({ snapshot: next.snapshot, isNotedOnNode: true }));
  expect(hasForgotten()).toBe(true);
});

test("when some backups must be kept, an old agent removes no backups at all, and the result suggests `davit upgrade`", async () => {
  const { warnings } = await restic.backUp(oldPlace, { ...OPTIONS, heldUntilMs: () => 1_000 });
  expect([hasForgotten(), warnings.join()]).toEqual([false, expect.stringContaining("run davit upgrade")]);
});

test("a backup adds a second password to the repository once, and that password then opens it", async () => {
  host.sh("printf random >password");
  const withPassword = (password: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(password) } });
  await expect(restic.listSnapshots(withPassword("derived"))).rejects.toThrow("wrong password");
  for (let count = 0; count < 2; count++)
    await restic.backUp(withPassword("random"), { ...OPTIONS, recoveryPasswords: [btoa("derived")] });
  expect([(await restic.listSnapshots(withPassword("derived"))).length, host.sh("cat keys").trim()]).toEqual([
    2,
    "added",
  ]);
});

test("a new repository gets its second password without an attempt to open it", async () => {
  const target = { ...place, isNew: true, secrets: { RESTIC_PASSWORD: btoa("own") } };
  await restic.backUp(target, { ...OPTIONS, recoveryPasswords: [btoa("derived"), btoa("own")] });
  expect(host.sh("sort -u tried; cat keys password2")).toBe("own\nadded\nderived");
});

const RECOVERY_KEY = "AAAAA-BBBBB-CCCCC-DDDDD-00001";
const withSecret = (text: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(text) } });

test.each([`${RECOVERY_KEY}\r\n`, "aaaaabbbbbcccccdddddooool"])(
  "the recovery key opens even a first backup that has failed, and the node does not get the key (typed as %j)",
  async (typed) => {
    host.sh("printf own >password; echo unreadable >errors");
    const recoveryPasswords = [btoa(recoveryPassword(RECOVERY_KEY, "data"))];
    await expect(restic.backUp(withSecret("own"), { ...OPTIONS, recoveryPasswords })).rejects.toThrow("cannot read");
    expect(await restic.listSnapshots(withSecret(typed))).toHaveLength(1);
    expect(host.sh("cat tried")).not.toMatch(/aaaaa/i);
  },
);

test("a node does not get a recovery key that does not open the repository", async () => {
  host.sh("printf own >password");
  await expect(restic.listSnapshots(withSecret(RECOVERY_KEY))).rejects.toThrow("wrong password");
  expect(host.sh("cat tried")).not.toContain(RECOVERY_KEY);
});

test.each([
  [RECOVERY_KEY, true],
  ["horse-apple-tiger-lemon-chair", false],
  ["aB3dE5gH7jK9mN1pQ3sT5vW7x", false],
])("a repository still opens with a password that resembles a recovery key: %s", async (password, isPasswordInUse) => {
  host.sh(`printf ${password} >password`);
  await restic.backUp({ ...withSecret(password), isPasswordInUse }, OPTIONS);
  expect(host.sh("ls repo")).not.toBe("");
});

test("a backup removes no old backups if too few of the volume's files are unchanged since the previous backup", async () => {
  host.sh(`touch -d @1000 ${DATA}/top`);
  const outcome = await restic.backUp(place, { ...comparedWith({ files: 20 }), previousAtMs: 2_000_000 });
  expect([outcome.files, outcome.unchangedFiles, hasForgotten()]).toEqual([3, 1, false]);
  host.sh(`touch -d @1000 ${DATA}/b/file`);
  await restic.backUp(place, { ...comparedWith({ files: 20 }), previousAtMs: 2_000_000 });
  expect(hasForgotten()).toBe(true);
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

test.each([
  ["this version", { ...place, volumeId: "other" }],
  ["davit 0.2.0", oldPlace],
])(
  "backups that another cluster makes with %s while the volume's own fail are not marked as incomplete",
  async (_, other) => {
    const { snapshot: lastCompleteSnapshotId } = await backUp();
    await backUp([], other);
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
  },
);

test("a restic snapshot that is newer than the last recorded backup is restored, provided no backup failed when it was taken", async () => {
  const { snapshot: lastCompleteSnapshotId } = await backUp();
  await backUp();
  const failedBackups = { lastCompleteSnapshotId, span: { fromMs: 0, untilMs: 1 }, untaggedSnapshotIds: [] };
  expect((await restic.restore({ ...place, failedBackups }, "data", "latest")).id).toBe("00000001");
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

test.each([
  ["new", place],
  ["old", oldPlace],
])(
  "on a node with the %s agent version, backups of a volume that has become empty do not displace the volume's earlier backups",
  async (_, target) => {
    const full = await backUp([], target);
    host.sh(`rm -r forgot ${DATA}/*; touch ${DATA}/lock`);
    await expect(backUp([], target)).rejects.toThrow(/the volume is empty.*--force/);
    expect([(await restic.restore(place, "data", "latest")).id, hasForgotten()]).toEqual(["00000000", false]);
    await restic.backUp(after(full, target), { ...OPTIONS, refuseIfEmpty: false });
    expect(hasForgotten()).toBe(true);
  },
);

test("when removing old backups, davit clears a stale repository lock, and warns if a lock remains", async () => {
  host.sh("touch stale-lock");
  expect([(await backUp()).warnings, hasForgotten()]).toEqual([[], true]);
  host.sh("touch locked");
  expect((await backUp()).warnings.join()).toContain(
    "old backups were not removed: repository is already locked by PID 7",
  );
});

test("backup snapshots are listed with their sizes, even if restic does not store the sizes", async () => {
  await backUp();
  host.sh("rm -r state");
  expect((await restic.listSnapshots(place, { withSizes: true }))[0]?.bytes).toBeGreaterThan(1_000);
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

test.each([false, true])("a backup makes restic read unchanged files only on request (%s)", async (readsAllFiles) => {
  await restic.backUp(place, { ...OPTIONS, readsAllFiles });
  expect(host.sh("cat backup-args").includes("--force")).toBe(readsAllFiles);
});

test("a backup folder is unsafe if a symbolic link leads it into a folder that `node rm` deletes", async () => {
  host.sh("mkdir elsewhere; ln -s elsewhere link");
  const volumes = { inspect: async () => undefined };
  const { realPath } = await checkBackupFolder(volumes, { path: `${host.root}/link/backups`, volume: "data" });
  expect(realPath).toBe(realpathSync(`${host.root}/elsewhere`));
  const operations = { call: async () => ({ realPath: "/var/lib/davit" }) } as unknown as VolumeOperations;
  const transports = { ...localHosts(host), operations };
  expect(await createRepositoryClient(transports, createLegacyRestic(transports)).unsafeFolderReason(place)).toBe(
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

const withPassword = (bytes: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(bytes) } });

test("davit strips line breaks and byte order marks from the password of a new restic repository, and refuses an empty one", async () => {
  await restic.createRepository(withPassword("\u00EF\u00BB\u00BFpw1\r\n"), []);
  expect(host.sh("od -An -c password")).toBe("p   w   1");
  await expect(restic.listSnapshots(withPassword("\r\n"))).rejects.toThrow("RESTIC_PASSWORD is empty");
});

test.each([
  ["a carriage return", "pw1\r\n", String.raw`pw1\r`],
  ["a byte order mark", "\u00EF\u00BB\u00BFpw1", String.raw`\xef\xbb\xbfpw1`],
  ["binary data", " \u00FF\0x\n", String.raw` \xffx`],
])(
  "a backup repository that davit 0.2.0 created still opens if its password contains %s",
  async (_, secret, stored) => {
    host.sh(`printf '${stored}' >password`);
    await backUp([], withPassword(secret));
    await expect(restic.listSnapshots(withPassword("other"))).rejects.toThrow("wrong password");
  },
);

/** Backs up with commands that run on this machine. Their container's name is in $CONTAINER. */
function backUpWithHooks(before: string, changes: Partial<BackupHooks> = {}, docker = ""): ReturnType<typeof backUp> {
  host.program("docker", `#!/bin/sh\ncd ${host.root}; export CONTAINER=$2; shift 2; ${docker}\nexec "$@"\n`);
  const hooks = { services: ["shop_db"], before: ["sh", "-c", before], after: ["touch", "resumed"], ...changes };
  return restic.backUp(place, { ...OPTIONS, hooks });
}

test("when a backup's `before` command fails inside a shell pipe, the backup fails, and the `after` command still runs", async () => {
  await expect(backUpWithHooks("ls /no-such-db | gzip >dump")).rejects.toThrow(/before the backup failed.*no-such-db/);
  expect(host.sh("ls repo resumed -d; ls repo")).toBe("repo\nresumed");
});

test("when a backup hook uses a pipe in a container without pipefail, the backup's result warns about this and shows the error output", async () => {
  const noPipefail = 'case "$*" in *pipefail*) exit 2;; esac';
  const { warnings, notes } = await backUpWithHooks("ls /no-such-db | gzip >dump", {}, noPipefail);
  expect([warnings.join(), notes.join()]).toEqual([
    expect.stringContaining("pipefail"),
    expect.stringContaining("no-such-db"),
  ]);
});

test.each([
  ["ls /no-such-db\necho >done", "line 1 of the 'before' text failed with exit code 2: ls"],
  ["true; false; ls /no-such-db; echo >done", "line 1 of the 'before' text failed with exit code 1"],
  ["# it's a dump\ntrue\nfalse >$(echo a; echo 2>&1 >&2) &&\n true # b\n\necho >done", "line 3 of"],
  ['mkdir -p d && false "$(echo "a;b")" \\\n c | cat\necho >done', "line 1 of"],
])(
  "if an early command of a `before` text fails, the text runs to its end, and the backup fails but keeps its snapshot: %j",
  async (before, message) => {
    await expect(backUpWithHooks(before)).rejects.toThrow(message);
    expect([host.sh("ls done resumed"), hasForgotten()]).toEqual(["done\nresumed", false]);
    expect(await restic.listSnapshots(place)).toMatchObject([{ isIncomplete: true }]);
  },
);

test.each([
  ["set -eu\ntrue\ntrue", false],
  ["set +e\nfalse\ntrue", false],
  ["rm nothing\nmkdir repo\n[ -e nothing ] && false\nfalse || true\ntrue", false],
  ['# it\'s a dump\nx=\'a; b\'\necho "$x" "c;" \\\n d >out &&\n true;\n[ "$(cat out)" = \'a; b c; d\' ]\n', false],
  ["if false; then true; fi\ntrue", true],
  ["cat <<END\nfalse\nEND\ntrue", true],
  ["false\n[ $? = 1 ]", true],
  ["false &\nwait", true],
])(
  "a backup succeeds with the `before` text %j, and warns only if a failure could go unnoticed",
  async (before, hasWarning) => {
    const { warnings } = await backUpWithHooks(before);
    expect(warnings).toEqual(hasWarning ? [expect.stringContaining("only a failure of the last one")] : []);
  },
);

test("backup hooks run only in a container of the named services, and the backup's result says if the hooks did not run", async () => {
  expect((await backUpWithHooks("echo $CONTAINER >ran")).warnings).toEqual([]);
  const { warnings } = await backUpWithHooks("echo $CONTAINER >>ran", { services: ["shop_web"] });
  expect([host.sh("cat ran"), ...warnings]).toEqual([
    "shop_db",
    expect.stringContaining("the 'before' and 'after' commands did not run"),
  ]);
});

test("a backup whose `before` did not run is marked, and `keep` counts it apart from the others", async () => {
  await backUpWithHooks("true");
  await backUpWithHooks("true", { services: ["shop_web"] });
  expect((await restic.listSnapshots(place)).map(({ isBeforeSkipped }) => isBeforeSkipped)).toEqual([undefined, true]);
  expect(host.sh("cat policy")).toContain("--group-by host,tags");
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

test("a failing `after` command fails the backup", async () => {
  await expect(backUpWithHooks("true", { after: ["false"] })).rejects.toThrow("after the backup failed");
  expect(hasForgotten()).toBe(false);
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
  await expect(installRestic(hostWith({}), "n1")).rejects.toThrow("dnf install epel-release on n1");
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

/** Makes a backup, and then adds a snapshot as another cluster would. Returns the target as the coordinator knows it. */
async function targetWithForeignSnapshot(time: string): Promise<BackupTarget> {
  const own = await backUp();
  host.sh(`rm forgot; cp -a repo/${own.snapshot} repo/f0; date -u -d '${time}' +%FT%T.%NZ >repo/f0/time`);
  return after(own);
}

test("a backup removes nothing if another cluster has written to the repository since the last one", async () => {
  const target = await targetWithForeignSnapshot("now");
  const outcome = await backUp([], target);
  expect([outcome.foreignSnapshot?.id, hasForgotten()]).toEqual(["f0", false]);
  expect(outcome.warnings.join()).toContain("another cluster");
  const next = await backUp([], after(outcome));
  expect(next.warnings).toEqual([]);
});

test("a backup of which the coordinator has never heard does not count as that of another cluster", async () => {
  const { snapshot } = await backUp();
  const target = { ...place, lastBackup: { snapshot, atMs: 0 } };
  await backUp([], target);
  expect((await backUp([], target)).warnings).toEqual([]);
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

/** Uses the listing that a removal uses, for which no sizes are measured. */
async function expectLargestSnapshotStays(): Promise<void> {
  const snapshots = await restic.listSnapshots(place);
  const largest = snapshots.reduce((a, b) => ((b.bytes ?? 0) > (a.bytes ?? 0) ? b : a));
  expect(largest.bytes).toBeGreaterThan(0);
  expect(recentBackups(snapshots, snapshots.at(-1)?.id ?? "")).toContain(largest);
}

test.each([
  ["has failed", [{ error: { Err: 5 }, item: "_data/top" }]],
  ["was never recorded", []],
])("an emptied volume does not push out the full snapshot of a backup that %s", async (_, errors) => {
  const target = after(await backUp());
  host.sh(`head -c 20000 /dev/zero | tee ${DATA}/orders{1..20} >/dev/null`);
  await backUp(errors, target).catch(() => undefined);
  host.sh(`rm -f forgot ${DATA}/orders*`);
  await backUp([], target);
  await expectLargestSnapshotStays();
});

test.each([
  ["an earlier", true],
  ["no earlier", false],
])(
  "with %s backup, a full snapshot stays although the repository could not be listed for a while",
  async (_, hasBackup) => {
    let target = hasBackup ? after(await backUp()) : place;
    host.sh(`head -c 20000 /dev/zero | tee ${DATA}/orders{1..20} >/dev/null`);
    await backUp([], target);
    host.sh(`rm -f forgot ${DATA}/orders*; touch unlistable`);
    for (let count = 0; count < 2; count++) target = after(await backUp([], target));
    expect(hasForgotten()).toBe(false);
    host.sh("rm unlistable");
    const outcome = await backUp([], target);
    expect(outcome.warnings).toEqual([]);
    await expectLargestSnapshotStays();
  },
);

test("a new volume does not push out the failed backup of an earlier volume with its name", async () => {
  const earlier = { ...place, volumeId: "v0" };
  await expect(backUp([{ error: { Err: 5 }, item: "_data/top" }], earlier)).rejects.toThrow("top");
  await backUp();
  await expectLargestSnapshotStays();
});

test("the error for a wrong password names the ways out", async () => {
  host.sh("printf earlier >password");
  const advice = /wrong password.*Keep the repository.*recovery key/s;
  await expect(restic.listSnapshots(place)).rejects.toThrow(advice);
  await expect(backUp()).rejects.toThrow(advice);
});
