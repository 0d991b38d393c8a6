// Runs a command into each kind of danger, in a script and in a terminal. A new kind does not compile without a case.

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { DangerKind } from "#contract/base/constants.ts";
import type { HarnessOptions } from "#test/cli/harness.ts";
import { WaitingHarness } from "#test/remedies/owner.ts";
import type { DangerCase } from "./case.ts";
import { CLUSTER_CASES } from "./cluster-cases.ts";
import { STACK_CASES } from "./stack-cases.ts";

const CASES: Readonly<Record<DangerKind, DangerCase>> = { ...STACK_CASES, ...CLUSTER_CASES };
const KINDS = Object.keys(CASES) as DangerKind[];

async function start(kind: DangerKind) {
  const { serving, command, options, outside, ignoresYes } = await CASES[kind]();
  const { backend, client } = serving;
  const run = async (more: HarnessOptions, flags = "") => {
    const cli = new WaitingHarness({ client, ...options, ...more }, () => Promise.resolve());
    const line = command.replace(/( --|$)/, `${flags}$1`);
    return { code: await cli.run(...line.split(" ")), said: cli.screen, asked: cli.asked };
  };
  const snapshot = () => structuredClone({ state: backend.model.state, outside: outside?.() });
  return { run, snapshot, ignoresYes };
}

test.each(KINDS)("the danger %s changes nothing in a script, or after the answer no", async (kind) => {
  const { run, snapshot } = await start(kind);
  const before = snapshot();
  const script = await run({});
  expect(script).toMatchObject({
    code: 4,
    said: expect.stringContaining("nothing was changed, because of this danger"),
  });
  expect(snapshot()).toEqual(before);
  const terminal = await run({ answers: ["n"] });
  expect(terminal).toMatchObject({ code: 4, said: expect.stringContaining("danger: "), asked: [expect.any(String)] });
  expect(snapshot()).toEqual(before);
});

test.each(KINDS)("one answer in a terminal agrees to the danger %s", async (kind) => {
  const { run, snapshot } = await start(kind);
  const before = snapshot();
  const { code, said, asked } = await run({ answers: ["y"] });
  expect({ code, asked }, said).toEqual({ code: 0, asked: [expect.any(String)] });
  expect(snapshot()).not.toEqual(before);
});

test.each(KINDS)("--yes agrees to the danger %s, unless that takes an answer", async (kind) => {
  const { run, snapshot, ignoresYes = false } = await start(kind);
  const before = snapshot();
  const { code, said } = await run({}, " --yes");
  expect(code, said).toBe(ignoresYes ? 4 : 0);
  expect(Bun.deepEquals(snapshot(), before)).toBe(ignoresYes);
});

test("the manual lists every kind of danger", () => {
  const page = readFileSync(`${import.meta.dirname}/../../docs/dangers.md`, "utf8");
  expect(page.match(/(?<=^\| `)\w+/gm)?.toSorted()).toEqual(KINDS.toSorted());
});
