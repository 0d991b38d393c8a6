// Tests davit upgrade for a primary on n1 and a standby on n2, against the real API and machines in memory: the order
// of its steps, its refusals, and a second run after it was killed at any point.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { recordForSolePrimary } from "#core/pair/pair-record.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { serve } from "#test/api/serving.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { CoordinatorMachine, hash, NEW_BINARY } from "../../coordinator-machine.ts";
import { Harness } from "../../harness.ts";

const folder = mkdtempSync(join(tmpdir(), "davit-upgrade-pair-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));
const NEW_FILE = join(folder, "davit");
writeFileSync(NEW_FILE, NEW_BINARY);
const NEW = hash(NEW_BINARY);

type Name = "n1" | "n2";

async function createPair() {
  const { backend, client } = await serve({ version: packageJson.version });
  const { pair, model } = backend;
  const ids = { n1: model.node("n1"), n2: model.node("n2"), n3: model.node("n3") };
  const machines = { n1: new CoordinatorMachine(), n2: new CoordinatorMachine() };
  const agents = new Map<string, string>();
  const control = { steps: [] as string[], killPoints: 0, killAt: Infinity, failedSwitches: 0, version: "0.1.0" };
  pair.row = { id: "pair", term: 1, primary: ids.n1, standby: ids.n2, votes: [] };
  const primary = (): Name => (pair.row?.primary === ids.n1 ? "n1" : "n2");
  const passKillPoint = (): void => {
    if (++control.killPoints >= control.killAt) throw new DavitError("internal", "the command was killed");
  };
  const step = (name: string, act: () => unknown): void => {
    passKillPoint();
    act();
    control.steps.push(name);
    passKillPoint();
  };
  const restart = (name: Name): void => {
    if (primary() === name) pair.row = pair.row && recordForSolePrimary(pair.row, pair.row.standby);
    machines[name].running = machines[name].installed;
  };
  pair.inspect = (name) => {
    const { running, package: packageName } = machines[name as Name];
    const stdout = `${running}\n${control.version}\n${packageName && "package"}\n`;
    return { exitCode: 0, stdout, stderr: "" };
  };
  backend.upgradeNode = async (id) => {
    const name = model.state.node.get(id)?.name ?? "";
    const { running } = machines[primary()];
    if (agents.get(name) !== running) step(`agent ${name}`, () => agents.set(name, running));
  };
  backend.standby.scheduleSwitchover = () =>
    control.failedSwitches-- > 0 ? undefined : step("switch", () => restart(primary()));
  backend.standby.add = async ({ name }) =>
    step(`install ${name}`, () => {
      machines[name as Name].installed = agents.get(name) ?? hash("old");
      restart(name as Name);
    });

  const run = async (name: Name | "over HTTP", ...words: string[]) => {
    const cli = new Harness({ client, ...(name !== "over HTTP" && { coordinatorHost: hostOf(name) }) });
    control.killPoints = 0;
    const exitCode = await cli.run("upgrade", "--binary", NEW_FILE, "--yes", ...words);
    return { exitCode, said: cli.screen };
  };
  const hostOf = (name: Name) => {
    const { host } = Object.assign(machines[name], { memberNode: ids[name] });
    const exec: HostCommands["exec"] = async (argv, options) => {
      const result = host.shell.exec(argv, options);
      if (argv[3] === "davit-upload") step(`upload ${name}`, () => undefined);
      if (argv[1] === "restart") step(`restart ${name}`, () => restart(name));
      return await result;
    };
    return { ...host, shell: { target: name, exec } };
  };
  const builds = (): readonly string[] => [machines.n1.running, machines.n2.running, ...agents.values()];
  return { pair, model, ids, machines, control, primary, run, builds };
}

type Pair = Awaited<ReturnType<typeof createPair>>;

test.each([
  ["n2", ["upload n2", "restart n2", "switch", "agent n1", "install n1", "agent n2", "agent n3"]],
  ["n1", ["upload n1", "restart n1", "switch", "agent n2", "install n2", "agent n1", "agent n3"]],
] as const)("on %s, the upgrade replaces that member, switches to it, then replaces the other", async (name, steps) => {
  const { run, control, primary } = await createPair();
  const { exitCode, said } = await run(name);
  expect([exitCode, control.steps, primary()], said).toEqual([0, steps, name]);
  expect(said).toMatch(/primary on n1 +0\.1\.0 +replace/);
  expect([(await run(name)).exitCode, control.steps]).toEqual([0, steps]);
});

test.each([
  ["n1", "n1"],
  ["n1", "n2"],
  ["n2", "n1"],
  ["n2", "n2"],
] as const)("an upgrade on %s that is killed at any point finishes in a second run on %s", async (first, second) => {
  const whole = await createPair();
  await whole.run(first);
  for (let at = 1; at <= whole.control.killPoints; at++) {
    const { run, control, builds } = await createPair();
    control.killAt = at;
    expect((await run(first)).exitCode).not.toBe(0);
    control.killAt = Infinity;
    const { exitCode, said } = await run(second);
    expect([exitCode, builds()], `killed at ${at}: ${said}`).toEqual([0, [NEW, NEW, NEW, NEW, NEW]]);
  }
});

test("`davit upgrade` asks again for the switch to the standby if the primary coordinator has not handed over", async () => {
  const { run, control, primary } = await createPair();
  control.failedSwitches = 1;
  expect([(await run("n2")).exitCode, primary()]).toEqual([0, "n2"]);
});

test.each<readonly [string, (pair: Pair) => unknown, string]>([
  ["the standby could not take over", ({ pair }) => (pair.problem = "standby_disk"), "n2 cannot write to its disk"],
  ["the standby's node is lost", ({ model, ids }) => model.presence.set(ids.n2, "lost"), "davit standby rm n2"],
  ["the standby comes from a package", ({ machines }) => (machines.n2.package = "davit"), "on n2 with apt"],
  ["the standby has a newer version", ({ control }) => (control.version = "99.0.0"), "99.0.0, which is newer"],
])("the upgrade of a primary and its standby changes nothing if %s", async (_name, prepare, expected) => {
  const pair = await createPair();
  prepare(pair);
  const { exitCode, said } = await pair.run("n1");
  expect([exitCode === 0, pair.control.steps, said]).toEqual([false, [], expect.stringContaining(expected)]);
});

test("an already upgraded primary upgrades the other nodes and skips the standby if the standby's node is lost", async () => {
  const { run, machines, model, ids, control } = await createPair();
  Object.assign(machines.n1, { installed: NEW, running: NEW });
  model.presence.set(ids.n2, "lost");
  const { exitCode, said } = await run("n1");
  expect([exitCode, control.steps]).toEqual([0, ["agent n1", "agent n3"]]);
  expect(said).toContain("skipped the standby");
});

test("the upgrade of a coordinator pair fails if the other coordinator still runs the old binary after the new one was installed", async () => {
  const { run, machines } = await createPair();
  Object.defineProperty(machines.n2, "running", { get: () => hash("old"), set: () => {} });
  expect((await run("n1")).said).toContain("n2 does not run the new davit");
});

test("over HTTP, the upgrade refuses a standby with another version than the primary", async () => {
  const { run, pair, control } = await createPair();
  pair.inspect = (name) => ({ exitCode: 0, stdout: `a\n${name === "n1" ? "0.3.0" : "0.2.9"}\n`, stderr: "" });
  expect([(await run("over HTTP")).said, control.steps]).toEqual([expect.stringContaining("runs davit 0.2.9"), []]);
});

test("`davit upgrade --back` is refused while the cluster has a standby coordinator", async () => {
  const { run, machines, control } = await createPair();
  machines.n1.previous = hash("older");
  expect([(await run("n1", "--back")).said, control.steps]).toEqual([expect.stringContaining("standby rm n2"), []]);
});
