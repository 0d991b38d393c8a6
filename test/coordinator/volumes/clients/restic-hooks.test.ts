// Tests the `before` and `after` commands of a volume backup.

import { expect, test } from "vitest";
import type { BackupHooks } from "#core/protocol/backup-calls.ts";
import { OPTIONS, useFakeRestic } from "./fake-restic.ts";

const { host, restic, place, backUp, hasForgotten } = useFakeRestic();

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

test("a failing `after` command fails the backup", async () => {
  await expect(backUpWithHooks("true", { after: ["false"] })).rejects.toThrow("after the backup failed");
  expect(hasForgotten()).toBe(false);
});
