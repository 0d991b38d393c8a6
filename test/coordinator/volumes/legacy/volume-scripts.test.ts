// Runs the real script that replaces a replica on an agent of 0.2.0, in local directories.

import { afterAll, beforeEach, expect, test } from "vitest";
import { swapInArgv } from "#coordinator/volumes/legacy/volume-scripts.ts";
import { killedAt, ScriptHost } from "#test/ssh/script-host.ts";

const host = new ScriptHost();
const run = host.run.bind(host);
const sh = host.sh.bind(host);
beforeEach(() => host.reset());
afterAll(() => host.remove());

/** The number of the first command that changes anything. */
const FIRST_CHANGE = 16;

test("the script that swaps new data into a volume can be killed at any command and run again without losing data", async () => {
  const placing = { incoming: "incoming", volume: "data", transferId: "t1", mayOverwrite: true, labels: {} };
  const found: string[] = [];
  for (let at = FIRST_CHANGE; ; at++) {
    sh(
      "rm -rf volumes; mkdir -p volumes/{data,incoming}/_data; echo old > volumes/data/_data/file; echo new > volumes/incoming/_data/file",
    );
    const isKilled = await run(killedAt(swapInArgv(placing), at)).then(
      () => false,
      () => true,
    );
    if (!isKilled) break;
    found.push(sh("cat volumes/data/_data/file 2>/dev/null || echo none; grep -rl new volumes"));
    await run(swapInArgv(placing));
    expect([at, sh("cat volumes/data/_data/file; ls volumes volumes/data")]).toEqual([
      at,
      "new\nvolumes:\ndata\n\nvolumes/data:\n_data\ndavit-transfer",
    ]);
  }
  // Runs it again, as after a lost response.
  await run(swapInArgv(placing));
  expect(sh("cat volumes/data/_data/file")).toBe("new");
  expect(found[0]).toBe("old\nvolumes/incoming/_data/file");
  expect(found.at(-1)).toBe("new\nvolumes/data/_data/file");
  expect(found.some((text) => text.startsWith("none"))).toBe(true);
});

test("swapping new data into a volume fails if the volume contains unrelated data or the new data is missing", async () => {
  sh(
    "mkdir -p volumes/{data,incoming}/_data; echo theirs > volumes/data/_data/file; echo new > volumes/incoming/_data/file",
  );
  const placing = { incoming: "incoming", volume: "data", transferId: "t1", mayOverwrite: false, labels: {} };
  await expect(run(swapInArgv(placing))).rejects.toThrow("there is data in a volume data already");
  sh("rm -r volumes/incoming");
  await expect(run(swapInArgv({ ...placing, mayOverwrite: true }))).rejects.toThrow(
    "the new data is not there any more",
  );
  expect(sh("cat volumes/data/_data/file")).toBe("theirs");
});

test("a retried replica sync may overwrite the data from its own first attempt, but a different sync may not", async () => {
  const place = (transferId: string, content: string): Promise<Buffer> => {
    sh(`mkdir -p volumes/incoming/_data; echo ${content} > volumes/incoming/_data/file`);
    return run(swapInArgv({ incoming: "incoming", volume: "data", transferId, mayOverwrite: false, labels: {} }));
  };
  await place("t1", "first");
  await place("t1", "second");
  await expect(place("t2", "third")).rejects.toThrow("there is data in a volume data already");
  expect(sh("cat volumes/data/_data/file")).toBe("second");
});
