// Tests backups and trial restores with the real scripts. A small fake restic prints errors in the formats of restic
// 0.14 and 0.18.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { type BackupTarget, createResticClient } from "../../../src/coordinator/volumes/restic-client.ts";
import { localHosts, LocalNode, VOLUME } from "./local-hosts.ts";

const host = new LocalNode("n1");
const restic = createResticClient(localHosts(host));
const place: BackupTarget = {
  node: host.node,
  volume: VOLUME,
  repository: { kind: "directory", path: "/mnt" },
  secrets: {},
};
const DATA = "volumes/data/_data";

/**
 * A fake restic whose snapshots are folders in repo/. The files `errors`, `during-backup` and `after-restore` inject
 * failures.
 */
const RESTIC = `#!/bin/bash
shift 7
for last; do :; done
cd ${host.root}
case $1 in
  backup) id=0000000$(ls repo | wc -l); mkdir repo/$id; cp -a ${DATA} repo/$id; date -u +%FT%T.%NZ >repo/$id/time
    (cd ${DATA}; sh ${host.root}/during-backup)
    echo '{"message_type":"summary","snapshot_id":"'$id'","total_bytes_processed":1,"data_added":1}'
    [ ! -s errors ] || { cat errors >&2; exit 3; } ;;
  tag) [ ! -e locked ] || { echo "repository is locked" >&2; exit 1; }; echo '"'$3'"' >repo/$last/tags ;;
  forget) touch forgot ;;
  snapshots) for id in $(ls repo); do echo '{"short_id":"'$id'","time":"'$(cat repo/$id/time)'","tags":['$(cat repo/$id/tags 2>/dev/null)']}'; done | paste -sd, | sed 's/.*/[&]/' ;;
  restore) cp -a repo/$2/_data $last; cd $last/_data; sh ${host.root}/after-restore ;;
esac`;

beforeEach(() => {
  host.reset();
  host.program("restic", RESTIC);
  host.program("unshare", '#!/bin/sh\nshift 5\nexec restic "$@"\n');
  host.program("systemctl", "#!/bin/sh\n");
  host.sh(`mkdir -p repo ${DATA}/{a,b}; touch during-backup after-restore; cd ${DATA}
    head -c 1000 /dev/urandom > a/file; echo other > b/file; echo 1 > top; ln -s top link`);
});
afterAll(() => host.remove());

function backUp(errors: readonly object[] = []): ReturnType<typeof restic.backUp> {
  const lines = errors.map((error) => `${JSON.stringify({ message_type: "error", during: "archival", ...error })}\n`);
  writeFileSync(join(host.root, "errors"), lines.join(""));
  return restic.backUp(place, { keep: ["--keep-last=1"] });
}

const hasForgotten = (): boolean => host.sh("ls").includes("forgot");

test.each([
  ["0.14", { Op: "open", Path: "_data/top", Err: 13 }],
  ["0.18", { message: "/v/_data/top: open _data/top: permission denied" }],
])("with restic %s, a backup with many unreadable files fails, and no old backup is removed", async (_, error) => {
  const errors = Array.from({ length: 2_000 }, (_unused, at) => ({ error, item: `/v/_data/no such file ${at}` }));
  await expect(backUp(errors)).rejects.toThrow(/n1: no such file 0 \(permission denied\), .* and 1997 more/);
  expect(hasForgotten()).toBe(false);
});

test("a volume backup succeeds even if files are deleted or replaced while it runs", async () => {
  // The loop waits for the next tick of the kernel's clock.
  host.sh(`echo 'touch old; until [ top -nt old ]; do rm top; touch top; done' > during-backup`);
  await backUp([
    { error: { Op: "lstat", Path: "_data/gone", Err: 2 }, item: "/v/_data/gone" },
    { error: { message: "lstat _data/gone: no such file or directory" }, item: "/v/_data/gone" },
    { error: {}, item: "_data/gone\nfor good" },
    { error: {}, item: "_data/a/file/gone" },
    { error: {}, item: "_data/top" },
  ]);
  expect(hasForgotten()).toBe(true);
});

test("when restic reports an error without a reason for a file that still exists, the backup fails", async () => {
  const errors = ["_data/gone\nfor good", "_data/a"].map((item) => ({ error: {}, item }));
  await expect(backUp(errors)).rejects.toThrow("cannot read these files on n1: a. ");
});

test("a backup fails if restic reports missing files in a format that davit does not recognise", async () => {
  await expect(backUp([{ message_type: "other" }])).rejects.toThrow("restic could not read all files");
});

test("the snapshot of a failed backup is listed as incomplete, and can be restored only by its ID", async () => {
  const errors = [{ error: { Err: 5 }, item: "_data/top" }];
  const restored = async (snapshot: string): Promise<string> => {
    await restic.restore(place, snapshot, 0);
    return host.sh("cat volumes/davit-incoming-v1/_data/top");
  };
  await expect(backUp(errors)).rejects.toThrow("top (input/output error)");
  await expect(restored("latest")).rejects.toThrow("davit volume restore data --snapshot 00000000");
  await backUp();
  host.sh(`echo 2 > ${DATA}/top`);
  await expect(backUp(errors)).rejects.toThrow("top (input/output error)");
  expect((await restic.snapshots(place)).map(({ isIncomplete }) => isIncomplete)).toEqual([true, undefined, true]);
  expect([await restored("latest"), await restored("00000002")]).toEqual(["1", "2"]);
});

test("when a repository lock prevents marking a failed backup as incomplete, that backup is not restored, and is marked before old backups are removed", async () => {
  const { snapshot: lastGood } = await backUp();
  host.sh(`touch locked; rm forgot; echo 2 > ${DATA}/top`);
  await expect(backUp([{ error: { Err: 5 }, item: "_data/top" }])).rejects.toThrow("could not be marked");
  const afterFailure = { ...place, failedBackups: { lastGood, span: { fromMs: 0, untilMs: Infinity }, unmarked: [] } };
  await restic.restore(afterFailure, "latest", 0);
  expect(host.sh("cat volumes/davit-incoming-v1/_data/top; : >errors")).toBe("1");
  const { unmarked = [] } = await restic.backUp(afterFailure, { keep: ["--keep-last=1"] });
  expect([unmarked, hasForgotten()]).toEqual([["00000001"], false]);
  host.sh("rm locked");
  await restic.backUp({ ...place, failedBackups: { unmarked } }, { keep: ["--keep-last=1"] });
  const marks = (await restic.snapshots(place)).map(({ isIncomplete }) => isIncomplete === true);
  expect([marks, hasForgotten()]).toEqual([[false, true, false, false], true]);
});

test("a restic snapshot that is newer than the last recorded backup is restored, provided no backup failed when it was taken", async () => {
  const { snapshot: lastGood } = await backUp();
  await backUp();
  const failedBackups = { lastGood, span: { fromMs: 0, untilMs: 1 }, unmarked: [] };
  expect(await restic.restore({ ...place, failedBackups }, "latest", 0)).toBe("00000001");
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
  ["rm link", "link is missing"],
  ["rm -r ./*", "a is missing, a/file is missing, b is missing and 3 more"],
])(
  "verifying a backup with a test restore fails and names the file if the restored data is damaged by: %s",
  async (damage, named) => {
    await backUpLater();
    host.sh(`echo '${damage}' > after-restore`);
    await expect(restic.verify(place, 0)).rejects.toThrow(`have not changed since: ${named}.`);
    expect(host.sh("ls volumes")).toBe("data");
  },
);

test("verifying a backup with a test restore detects a missing file, even if its folder has changed since the backup", async () => {
  await backUpLater();
  host.sh(`touch ${DATA}/a/new; echo 'rm a/file' > after-restore`);
  await expect(restic.verify(place, 0)).rejects.toThrow("a/file is missing");
});

test.each([
  "echo more >> a/file; rm b/file; mkdir new; touch new/file; mv top renamed",
  "touch -r top mark; echo 2 > top; touch -r mark top",
  "mv a c; mv b a; mkdir b; mv c b/c",
])("verifying a backup with a test restore ignores files that were changed after the backup by: %s", async (change) => {
  await backUpLater();
  host.sh(`cd ${DATA}; ${change}`);
  expect(await restic.verify(place, 0)).toMatchObject({ files: 3 });
});
