// Runs the real scripts that maintain a volume replica in local directories. One complete replica must exist, whichever
// script is killed.

import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import {
  compareReplicaArgv,
  deletedFilesArgv,
  createStagingArgv,
  saveSyncTimeArgv,
  listReplicaArgv,
  pauseArgv,
  resumeArgv,
  syncTimeArgv,
  verifyReplicaArgv,
} from "#coordinator/volumes/legacy/replica-scripts.ts";
import { swapInArgv, removeFilesArgv, sendArgv, unpackArgv } from "#coordinator/volumes/legacy/volume-scripts.ts";
import { killedAt, LIST, ScriptHost } from "#test/ssh/script-host.ts";

const host = new ScriptHost();
beforeEach(() => {
  host.reset();
  host.sh(
    "mkdir -p volumes/data/_data/{a,b}; cd volumes/data/_data; echo 1 > a/one; ln a/one b/hard; echo 2 > two; echo 3 > three",
  );
});
afterAll(() => host.remove());

const work = join(host.root, "work");
// On a real host the replica has the volume's name. Here it needs another one, because both are in one directory.
const copy = { staging: "growing", volume: "copy" };

/** Runs one sync pass and returns the number of files that differed. */
async function pass(sourceNodeId = "n1", isPaused = false): Promise<number> {
  const { run } = { run: host.run.bind(host) };
  const compared = await run(
    compareReplicaArgv({ volume: "data", workDir: work, sourceNodeId, isPaused }),
    await run(listReplicaArgv(copy)),
  );
  const count = Number(compared.toString());
  if (count === 0) return 0;
  await run(createStagingArgv(copy, "c"));
  await run(removeFilesArgv(copy.staging, "c"), await run(deletedFilesArgv(work)));
  await run(unpackArgv(copy.staging), await run(sendArgv({ volume: "data", workDir: work, isFinalPass: isPaused })));
  await run(saveSyncTimeArgv(copy.staging), await run(syncTimeArgv(work, sourceNodeId)));
  return count;
}

function place(transferId: string, mayOverwrite = true): Promise<Buffer> {
  const placing = {
    incoming: copy.staging,
    volume: copy.volume,
    transferId,
    mayOverwrite,
    labels: {},
    skipIfIncomingMissing: true,
  };
  return host.run(swapInArgv(placing));
}

const listOf = (volume: string): string => host.sh(`cd volumes/${volume}/_data; ${LIST}`);

test("syncing a volume replica sends only the changes, and the replica's previous data stays intact until the new data is in place", async () => {
  expect(await pass()).toBeGreaterThan(0);
  await place("t1", false);
  expect(listOf("copy")).toBe(listOf("data"));
  expect(await pass()).toBe(0);
  const before = listOf("copy");
  // Size and mtime stay the same, so only the ctime reveals the change.
  host.sh(
    "cd volumes/data/_data; touch -r three mark; echo 4 > three; touch -r mark three; rm mark two; chmod 600 a/one; ln three b/new",
  );
  expect(await pass()).toBeLessThan(9);
  expect(listOf("copy")).toBe(before);
  await host.run(verifyReplicaArgv(work), await host.run(listReplicaArgv(copy)));
  await place("t2");
  expect(listOf("copy")).toBe(listOf("data"));
  expect(host.sh("stat -c %h volumes/copy/_data/a/one volumes/copy/_data/three; ls volumes")).toBe("2\n2\ncopy\ndata");
  expect(await pass()).toBe(0);
  // Timestamps from another node are not comparable, so all files are sent.
  expect(await pass("n2")).toBeGreaterThan(4);
});

test("an empty volume also gets a replica, and a change to the permissions of the volume's folder is synced to that replica", async () => {
  host.sh("cd volumes/data; rm -r _data; mkdir -m 750 _data");
  await pass();
  await place("t1", false);
  expect(host.sh("stat -c %a volumes/copy/_data")).toBe("750");
  expect(await pass()).toBe(0);
  host.sh("chmod 700 volumes/data/_data");
  await pass();
  await place("t2");
  expect(host.sh("stat -c %a volumes/copy/_data")).toBe("700");
});

test("when a volume replica's sync is killed midway, the previous replica stays intact and the next sync completes", async () => {
  await pass();
  await place("t1", false);
  const earlier = listOf("copy");
  for (let at = 12; at < 30; at += 5) {
    host.sh(`cd volumes/data/_data; echo ${at} >> two; echo ${at} > new-${at}; rm -f new-${at - 10}`);
    const isKilled = await host.run(killedAt(createStagingArgv(copy, "c"), at)).then(
      () => false,
      () => true,
    );
    expect(listOf("copy")).toBe(earlier);
    await pass();
    expect([at, isKilled, listOf("growing")]).toEqual([at, isKilled, listOf("data")]);
    expect(listOf("copy")).toBe(earlier);
    host.sh("rm -r volumes/growing");
  }
});

test("pausing the containers that use a volume sets a timer that always unpauses them, and davit detects a container that resumed too early", async () => {
  host.sh("echo data > running/db; echo logs > running/db2; echo other > running/web");
  await host.run(pauseArgv(work, 10, ["data", "logs"]));
  expect(host.sh("ls running paused; cat timers")).toMatch(
    /^paused:\ndb\ndb2\n\nrunning:\nweb\n.*--on-active=10 .*docker unpause .* db db2$/s,
  );
  await host.run(resumeArgv(work, ["data", "logs"]));
  expect(host.sh("ls running")).toBe("db\ndb2\nweb");
  await host.run(pauseArgv(work, 10, ["data"]));
  host.sh("mv paused/db running/");
  await expect(host.run(resumeArgv(work, ["data"]))).rejects.toThrow("resumed before all changes were copied");
  await host.run(pauseArgv(work, 10, ["nobody"]));
  await host.run(resumeArgv(work, ["nobody"]));
});
