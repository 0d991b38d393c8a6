// Runs the real scripts that copy volume data in local directories.

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import {
  completePassArgv,
  compareArgv,
  listArgv,
  swapInArgv,
  receiveArgv,
  removeArgv,
  sendArgv,
  unpackArgv,
  verifyArgv,
} from "../../../../src/coordinator/volumes/legacy/volume-scripts.ts";
import { killedAt, LIST, ScriptHost } from "../../../ssh/script-host.ts";

const host = new ScriptHost();
const { root } = host;
const run = host.run.bind(host);
const sh = host.sh.bind(host);
beforeEach(() => host.reset());
afterAll(() => host.remove());

const SCRIPTS_OF_PASS = 6;
/**
 * The number of the first script-specific command. Earlier commands are the same in all scripts and only set options.
 */
const FIRST_SPECIFIC_COMMAND = 5;

async function pass(isLast: boolean, step = run): Promise<void> {
  const one = { volume: "data", workDir: join(root, "work"), isLast };
  const gone = await step(compareArgv(one), await step(listArgv("incoming", "c")));
  await step(removeArgv("incoming", "c"), gone);
  await step(unpackArgv("incoming"), await step(sendArgv(one)));
  if (isLast) await step(verifyArgv(one), await step(listArgv("incoming", "c")));
  else await step(completePassArgv(one.workDir));
}

test("an incremental volume copy handles new, changed, renamed, linked and deleted files and changed file types, whatever the file names", async () => {
  sh(`mkdir -p volumes/data/_data/{a,b}/c; cd volumes/data/_data; echo 1 > a/one; echo 2 > 'b/ two
lines'; ln a/one a/hard; ln -s nowhere b/link; mkfifo b/pipe; truncate -s 1M sparse; echo x > turns; mkdir becomes; echo y > becomes/file; chmod 700 .`);
  await pass(false);
  sh(`cd volumes/data/_data; echo 3 > a/three; mv 'b/ two
lines' "b/it's"; rm -r turns becomes; mkdir turns; echo x > turns/file; echo y > becomes; ln a/one b/hard2; chmod 600 a/one; rmdir b/c`);
  await pass(false);
  // Size and mtime stay the same, so only the ctime reveals the change.
  sh("cd volumes/data/_data; touch -r a/three mark; echo 4 > a/three; touch -r mark a/three; rm mark");
  await pass(true);
  const listed = sh(`cd volumes/data/_data; ${LIST}`);
  expect(sh(`cd volumes/incoming/_data; ${LIST}`)).toBe(listed);
  expect(listed).toContain("b/it's");
  expect(sh("stat -c %a volumes/incoming/_data; stat -c %h volumes/incoming/_data/a/one")).toBe("700\n3");
  expect(readFileSync(join(root, "volumes/incoming/_data/a/three"), "utf8")).toBe("4\n");
});

test("when a volume copy is killed at any command, the source stays unchanged and the next copy completes", async () => {
  sh("mkdir -p volumes/data/_data");
  let kills = 0;
  for (let script = 1, at = FIRST_SPECIFIC_COMMAND; script <= SCRIPTS_OF_PASS; at++) {
    sh(`cd volumes/data/_data; rm -f new-*; echo ${kills} | tee -a grows > new-${kills}`);
    const wanted = sh(`cd volumes/data/_data; ${LIST}`);
    let calls = 0;
    try {
      await pass(false, (argv, input) => run(++calls === script ? killedAt(argv, at) : argv, input));
      [script, at] = [script + 1, FIRST_SPECIFIC_COMMAND - 1];
    } catch {
      kills++;
    }
    await pass(true);
    for (const name of ["data", "incoming"]) expect(sh(`cd volumes/${name}/_data; ${LIST}`)).toBe(wanted);
  }
  expect(kills).toBeGreaterThan(20);
}, 120_000);

test("verifying a volume copy detects data that differs from the source volume", async () => {
  sh("mkdir -p volumes/data/_data; cd volumes/data/_data; echo 1 > one; echo 2 > two");
  await pass(true);
  sh("echo more >> volumes/incoming/_data/two");
  const one = { volume: "data", workDir: join(root, "work") };
  await expect(run(verifyArgv(one), await run(listArgv("incoming", "c")))).rejects.toThrow(
    "the copy differs from the volume: ./two",
  );
});

/** The number of the first command that changes anything. */
const FIRST_CHANGE = 16;

test("the script that swaps new data into a volume can be killed at any command and run again without losing data", async () => {
  const placing = { incoming: "incoming", volume: "data", transferId: "t1", replaces: true, labels: {} };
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
  const placing = { incoming: "incoming", volume: "data", transferId: "t1", replaces: false, labels: {} };
  await expect(run(swapInArgv(placing))).rejects.toThrow("there is data in a volume data already");
  sh("rm -r volumes/incoming");
  await expect(run(swapInArgv({ ...placing, replaces: true }))).rejects.toThrow("the new data is not there any more");
  expect(sh("cat volumes/data/_data/file")).toBe("theirs");
});

test("an imported archive is unpacked without the leftovers of an earlier attempt", async () => {
  sh("mkdir -p volumes/incoming/_data in; echo left > volumes/incoming/_data/left; echo 1 > in/one");
  const archive = spawnSync("tar", ["-c", "-C", join(root, "in"), "."]).stdout;
  await run(receiveArgv("incoming", "c", "data"), archive);
  expect(sh("ls volumes/incoming/_data")).toBe("one");
  expect(existsSync(join(root, "volumes/data"))).toBe(false);
});

test("a retried volume move may overwrite the data from its own first attempt, but a different move may not", async () => {
  const place = (transferId: string, content: string): Promise<Buffer> => {
    sh(`mkdir -p volumes/incoming/_data; echo ${content} > volumes/incoming/_data/file`);
    return run(swapInArgv({ incoming: "incoming", volume: "data", transferId, replaces: false, labels: {} }));
  };
  await place("t1", "first");
  await place("t1", "second");
  await expect(place("t2", "third")).rejects.toThrow("there is data in a volume data already");
  expect(sh("cat volumes/data/_data/file")).toBe("second");
});

test("when a volume import is killed at any point and run again, the volume's previous data is kept, unless the volume was empty", async () => {
  const argv = swapInArgv({
    incoming: "incoming",
    volume: "data",
    transferId: "t1",
    replaces: true,
    labels: {},
    keepAs: "kept",
  });
  const prepare = "rm -rf volumes; mkdir -p volumes/{data,incoming}/_data; echo new > volumes/incoming/_data/file";
  let isKilled = true;
  for (let at = FIRST_SPECIFIC_COMMAND; isKilled; at++) {
    sh(`${prepare}; echo old > volumes/data/_data/file`);
    isKilled = await run(killedAt(argv, at)).then(
      () => false,
      () => true,
    );
    expect((await run(argv)).toString()).toContain("volumes/kept/_data");
    expect([at, sh("cat volumes/{data,kept}/_data/file")]).toEqual([at, "new\nold"]);
  }
  sh(prepare);
  expect([(await run(argv)).toString(), sh("ls volumes")]).toEqual(["", "data"]);
});
