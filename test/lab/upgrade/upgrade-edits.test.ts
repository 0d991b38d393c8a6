// Tests folders that davit 0.6.0 has deployed and tasks have written to: the upgrade replaces no task, and edits arrive
// from then on. Each test builds on the previous one.

import { execSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { containers, davit, lab, must, NODES, startOld, takeDown } from "../harness/upgrade-cluster.ts";

/** The number of further files of each stack. The edit of `held` is held back by the old release. */
const STACKS = { small: 0, large: 300, held: 0 };
const NAMES = Object.keys(STACKS);
const COMMIT = "git init -q && git add -A && git -c user.name=Ann -c user.email=ann@shop.test commit -qm edit";

const folderOf = (stack: string) => ({ cwd: join(lab.directory, "edited-projects", stack) });
const run = (stack: string, line: string, binary = BINARY) => must(binary, line.split(" "), folderOf(stack));
const read = (stack: string) =>
  must(BINARY, ["exec", "web", "sh", "-c", "cd /app; cat index cache; ls"], folderOf(stack));

function write(stack: string, path: string, text: string): void {
  const file = join(folderOf(stack).cwd, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

let old: string;
let beforeUpgrade: readonly string[];

beforeAll(async () => {
  old = await buildOldVersion("0.6.0");
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await Promise.all([lab.registryUp(), startOld(old, NODES)]);
  const web = { image: `${lab.registry}/web:v1`, volumes: ["./app:/app"], stop_grace_period: "1s" };
  for (const [stack, count] of Object.entries(STACKS)) {
    rmSync(folderOf(stack).cwd, { recursive: true, force: true });
    write(stack, "compose.yaml", JSON.stringify({ services: { web } }));
    for (const name of ["old", ...Array.from({ length: count + 1 }, (_, index) => `lib/${index}`)])
      write(stack, `app/${name}`, "");
    // The large folder has an edit from before its first write.
    for (const text of count > 0 ? ["0;", "1;"] : ["1;"]) {
      write(stack, "app/index", text);
      execSync(COMMIT, folderOf(stack));
      await run(stack, "deploy", old);
    }
    await must(old, ["exec", "web", "sh", "-c", "echo cached > /app/cache"], folderOf(stack));
  }
  write("held", "app/index", "2;");
  beforeUpgrade = await containers();
}, 900_000);
afterAll(takeDown);

test("before the upgrade, both command lines say that an edit is not sent", async () => {
  for (const binary of [old, BINARY])
    expect(await davit(binary, ["deploy"], folderOf("held"))).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining("your changes of './app' are not sent"),
    });
});

test("neither the upgrade nor an unchanged project replaces a task", async () => {
  await run("small", "upgrade --yes");
  for (const stack of ["small", "large"])
    for (const binary of [BINARY, old]) expect(await run(stack, "deploy", binary)).toContain("nothing to change");
  expect(await containers()).toEqual(beforeUpgrade);
}, 600_000);

test.each(NAMES)("the next edit of the stack %s arrives, and a rollback undoes it", async (stack) => {
  write(stack, "app/index", "2;");
  execSync(`rm app/old && ${COMMIT}`, folderOf(stack));
  const { exitCode, stderr } = await davit(BINARY, ["deploy"], folderOf(stack));
  expect([exitCode, stderr]).toEqual([0, expect.not.stringContaining("your changes")]);
  expect(await read(stack)).toBe("2;cached\ncache\nindex\nlib\n");
  await run(stack, "rollback");
  expect(await read(stack)).toBe("1;cached\ncache\nindex\nlib\nold\n");
});

test("after going back to the old release, the tasks start with their files and writes", async () => {
  await run("small", "deploy --no-wait-monitor");
  await run("small", "upgrade --back --yes");
  await run("small", "restart web", old);
  expect(await read("small")).toBe("2;cached\ncache\nindex\nlib\n");
}, 600_000);
