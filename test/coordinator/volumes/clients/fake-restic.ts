// Defines a test fixture: the coordinator's restic client and the agent's real operations, on a node with a small fake
// restic that prints in the formats of restic 0.12 to 0.18.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach } from "vitest";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import type { BackupOutcome } from "#coordinator/volumes/clients/restic-client.ts";
import { LocalNode } from "../local-hosts.ts";
import { localRestic } from "./local-restic.ts";

export const OPTIONS = {
  retentionPolicy: { last: 1 },
  hooks: { services: [] },
  refuseIfEmpty: true,
  heldUntilMs: () => -Infinity,
};
export const DATA = "volumes/data/_data";

/**
 * A fake restic whose snapshots are folders in repo/. The files `errors`, `during-backup` and `after-restore` inject
 * failures.
 */
const resticScript = (root: string): string => `#!/bin/bash
cd ${root}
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
    (cd ${DATA}; sh ${root}/during-backup)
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
  restore) echo "$@" >restore-args; cp -a repo/$2/_data $last; cd $last/_data; sh ${root}/after-restore ;;
esac`;

/** Gives the calling test file its own node, which starts each test with a small volume and no backups. */
export function useFakeRestic() {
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

  beforeEach(() => {
    host.reset();
    host.program("restic", resticScript(host.root));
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

  const hasForgotten = (): boolean => host.sh("ls").includes("forgot");

  /** Makes a backup, and then adds a snapshot as another cluster would. Returns the target as the coordinator knows it. */
  async function targetWithForeignSnapshot(time: string): Promise<BackupTarget> {
    const own = await backUp();
    host.sh(`rm forgot; cp -a repo/${own.snapshot} repo/f0; date -u -d '${time}' +%FT%T.%NZ >repo/f0/time`);
    return after(own);
  }

  return { host, restic, place, backUp, after, hasForgotten, targetWithForeignSnapshot };
}
