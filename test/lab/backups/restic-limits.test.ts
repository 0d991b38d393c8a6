// Tests the agent's operations with the real restic, on this machine: a full repository, a check that is killed, the
// locks of two hosts with one name, and labels of SELinux.

import { existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { localContext } from "#test/coordinator/volumes/clients/local-restic.ts";
import { LocalNode } from "#test/coordinator/volumes/local-hosts.ts";
import { runCaptured } from "#workers/agent/volumes/backup/backup-host.ts";
import { checkRepository, listRepository } from "#workers/agent/volumes/backup/cluster-repository.ts";
import { type Restic, withRestic } from "#workers/agent/volumes/backup/restic.ts";
import { restoreFlagsOf, restoreSnapshot } from "#workers/agent/volumes/backup/restore.ts";
import { waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";

const host = new LocalNode("n1");
const [DISK, CACHE] = [join(host.root, "disk"), join(host.root, "state/restic")];
let PATH: string;
let snapshot: string;

/** Each node has its own processes, so it does not find those of another. */
function onNode<Result>(
  nodeId: string,
  action: (restic: Restic) => Promise<Result>,
  signal = new AbortController().signal,
): Promise<Result> {
  const run: typeof runCaptured = (argv, options) =>
    runCaptured(nodeId === "n1" ? argv : ["unshare", "--pid", "--fork", ...argv], {
      ...options,
      env: { ...options?.env, PATH },
    });
  const location = { kind: "direct", url: join(DISK, "repository") } as const;
  const access = { volumeId: "v1", label: "data", secrets: { RESTIC_PASSWORD: btoa("secret") }, location };
  return withRestic({ ...localContext(host, []), run, nodeId }, { access, signal }, action);
}

beforeAll(async () => {
  PATH = `${dirname(await condaProgram("restic"))}:${process.env["PATH"]}`;
});
beforeEach(async () => {
  host.reset();
  host.sh(`mkdir -p disk volumes/data/_data; mount -t tmpfs -o size=8m none disk; echo order >volumes/data/_data/rows`);
  onTestFinished(() => void host.sh("umount --lazy disk"));
  await onNode("n1", async (restic) => {
    await restic.runOrThrow(["init"]);
    await restic.run(["backup", "_data"], { cwd: join(host.root, "volumes/data") });
    snapshot = (await listRepository(restic))[0]?.id ?? expect.fail("there is no snapshot");
  });
});
afterAll(() => host.remove());

test("a volume is restored from a full repository, whose backups fail with advice", async () => {
  host.sh("cat /dev/zero >disk/ballast 2>/dev/null || true");
  await expect(onNode("n1", (restic) => restic.runOrThrow(["forget", snapshot]))).rejects.toThrow("give it more space");
  await onNode("n1", (restic) => restoreSnapshot(restic, { volume: "data", snapshot: { id: snapshot, atMs: 0 } }));
  expect(host.sh("cat volumes/davit-incoming-v1/_data/rows")).toBe("order");
});

test("a check reads only its part of the data, and one that is killed leaves no cache", async () => {
  const packs = host.sh("find disk/repository/data -type f -printf '%s %p\\n' | sort -n | cut -d' ' -f2").split("\n");
  const [damaged = ""] = packs;
  // restic assigns a pack to a part by the first byte of its name.
  const part = (Number.parseInt(damaged.split("/").at(-2) ?? "", 16) % 30) + 1;
  host.sh(`printf xxxx | dd of=${damaged} conv=notrunc 2>/dev/null`);
  await onNode("n1", (restic) => checkRepository(restic, { part: (part % 30) + 1 }));
  await expect(onNode("n1", (restic) => checkRepository(restic, { part }))).rejects.toThrow(
    "repository contains errors",
  );
  const killed = new AbortController();
  const caches = (): readonly string[] => readdirSync(CACHE).filter((name) => name.includes("check"));
  const check = onNode("n1", (restic) => checkRepository(restic, { part }), killed.signal).catch(String);
  await waitUntil("the check has its cache", 30_000, async () => caches().length > 0, 10);
  killed.abort(new Error("a run is due"));
  expect([await check, caches()]).toEqual(["Error: a run is due", []]);
});

test("a node spares the lock of another node with its host name, and removes its own after a kill", async () => {
  const locks = (): number => readdirSync(join(DISK, "repository/locks")).length;
  const killed = new AbortController();
  const input = (async function* (): AsyncGenerator<Uint8Array> {
    yield new Uint8Array(1);
    await new Promise((resolve) => killed.signal.addEventListener("abort", resolve));
  })();
  const backup = onNode("n1", (restic) => restic.run(["backup", "--stdin"], { input }), killed.signal).catch(String);
  await waitUntil("the backup has its lock", 30_000, async () => locks() > 0);
  await onNode("n2", (restic) => restic.runOrThrow(["unlock"]));
  expect(locks()).toBe(1);
  killed.abort();
  await backup;
  await onNode("n1", (restic) => restic.runOrThrow(["unlock"]));
  expect(locks()).toBe(0);
});

test("a restore leaves the label that SELinux has given to a folder", async () => {
  host.sh("mkdir -p target/_data; setfattr -n security.selinux -v system_u:object_r:var_t:s0 target/_data");
  await onNode("n1", async (restic) =>
    restic.runOrThrow(["restore", snapshot, ...(await restoreFlagsOf(restic)), "--target", join(host.root, "target")]),
  );
  expect(existsSync(join(host.root, "target/_data/rows"))).toBe(true);
  expect(host.sh("getfattr -m security target/_data")).toContain("security.selinux");
});
