// Tests davit upgrade against an in-memory coordinator machine: the order of its steps, its preflight checks, and how
// it resumes.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { planCoordinator, planNodes } from "#cli/commands/upgrade/plan.ts";
import { inspectCoordinator } from "#cli/operations/install/coordinator-host.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { serve } from "#test/api/serving.ts";
import { CoordinatorMachine, hash, NEW_BINARY } from "../../coordinator-machine.ts";
import { Harness } from "../../harness.ts";
import { nodeView } from "../../views.ts";

const folder = mkdtempSync(join(tmpdir(), "davit-upgrade-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const NEW_FILE = join(folder, "davit");
writeFileSync(NEW_FILE, NEW_BINARY);

async function createUpgradeFixture(
  machine: CoordinatorMachine,
  answers?: readonly string[],
  keys = { SSH_AUTH_SOCK: "/run/ssh-agent" },
) {
  const serving = await serve();
  const cli = new Harness({
    client: serving.client,
    coordinatorHost: machine.host,
    ...(answers === undefined ? {} : { answers }),
    env: { HOME: folder, ...keys },
  });
  const names = ["n1", "n2", "n3"];
  const ids = names.map((name) => serving.backend.model.node(name));
  for (const id of ids) serving.backend.model.useOldAgent(id, PREVIOUS_RELEASE.protocol);
  const run = (...words: string[]): Promise<number> => cli.run("upgrade", "--binary", NEW_FILE, ...words);
  const knows = (name: string, protocol: number): void => {
    const id = ids[names.indexOf(name)] ?? expect.fail(`there is no ${name}`);
    const { nodeStatus } = serving.backend.model.state;
    const status = nodeStatus.get(id) ?? expect.fail(`${name} has no status`);
    nodeStatus.set(id, { ...status, protocol });
  };
  const upgraded = (): readonly string[] => serving.backend.upgraded.map(([id]) => names[ids.indexOf(id)] ?? "?");
  return { ...serving, cli, run, knows, upgraded, ids };
}

function upgradedMachine(): CoordinatorMachine {
  const current = hash(NEW_BINARY);
  return Object.assign(new CoordinatorMachine(), { installed: current, running: current, previous: hash("old") });
}

describe("davit upgrade", () => {
  test("an arm64 coordinator without x86_64 nodes gets a new binary for runners only if it has an old one", async () => {
    writeFileSync(join(folder, "davit-linux-arm64"), "new davit for arm64");
    onTestFinished(() => rmSync(join(folder, "davit-linux-arm64")));
    const { client } = await serve();
    for (const x64Binary of ["", hash("old")]) {
      const machine = Object.assign(new CoordinatorMachine(), { architecture: "aarch64", x64Binary });
      const cli = new Harness({ client, coordinatorHost: machine.host });
      expect(await cli.run("upgrade", "--binary", NEW_FILE, "--yes"), cli.stderr).toBe(0);
      expect(machine.x64Binary).toBe(x64Binary && hash(NEW_BINARY));
    }
  });

  test("davit upgrade leaves edge nodes to the coordinator, and does not wait for those that are offline", async () => {
    const { run, upgraded, backend, cli } = await createUpgradeFixture(new CoordinatorMachine());
    const { model } = backend;
    model.edgeNode("pi1", "shop");
    model.presence.set(model.edgeNode("pi2", "lab"), "silent");
    expect(await run("--yes", "--user", "admin"), cli.stderr).toBe(0);
    expect(upgraded()).toEqual(["n1", "n2", "n3"]);
    expect(cli.stdout).toContain("the coordinator and all other nodes run this version");
    await cli.run("node", "ls");
    expect(cli.stdout.match(/^pi\d .*upgrade: waiting for the node/gm)).toHaveLength(2);
  });

  test("davit upgrade replaces and restarts the coordinator, then upgrades the agents one by one", async () => {
    const machine = new CoordinatorMachine();
    const { run, upgraded, cli } = await createUpgradeFixture(machine, ["y"]);
    expect(await run(), cli.stderr).toBe(0);
    expect(machine.done).toEqual(["upload", "restart"]);
    expect(machine.running).toBe(hash(NEW_BINARY));
    expect(machine.previous).toBe(hash("old"));
    expect(upgraded()).toEqual(["n1", "n2", "n3"]);
    expect(cli.stdout).toContain("the coordinator and all nodes run this version");
  });

  test("an outdated coordinator is told to take the previous release first, and nothing changes", async () => {
    const machine = new CoordinatorMachine();
    const client = new Proxy((await serve()).client, {
      apply: (target, _this, args: readonly unknown[]): unknown =>
        args[0] === "GET /v1/version"
          ? Promise.resolve({ version: "0.5.0", protocol: 10 })
          : Reflect.apply(target, undefined, args),
    });
    const cli = new Harness({ client, coordinatorHost: machine.host });
    expect(await cli.run("upgrade", "--binary", NEW_FILE, "--yes")).not.toBe(0);
    expect(cli.stderr).toMatch(/runs davit 0\.5\.0[^]*install davit 0\.6\.0 first/);
    expect(machine.done).toEqual([]);
  });

  test("a connected outdated node must get the previous release first, but a lost one or an edge node need not", async () => {
    const machine = new CoordinatorMachine();
    const { run, knows, upgraded, backend, cli } = await createUpgradeFixture(machine);
    const { model } = backend;
    model.useOldAgent(model.edgeNode("pi1", "shop"));
    knows("n2", 10);
    expect(await run("--yes")).toBe(1);
    expect(cli.stderr).toMatch(/nothing was changed: n2: its agent \S+ is older than 0\.6\.0[^]*install davit 0\.6\.0/);
    expect([...machine.done, ...upgraded()]).toEqual([]);
    model.lose(asId("n2"));
    model.nowMs += 10_000;
    expect(await run("--yes"), cli.stderr).toBe(0);
    expect(model.state.node.get("pi1")?.edge?.upgrade).toBeDefined();
  });

  test("status names an outdated node that has come back, and it gets its upgrade, over SSH if it must", async () => {
    const { run, knows, upgraded, backend, cli } = await createUpgradeFixture(upgradedMachine());
    knows("n1", 1);
    knows("n2", 10);
    await cli.run("status");
    expect(cli.stdout.replaceAll(/\s+/g, " ")).toContain("Its containers keep running, but it gets no new tasks");
    expect(await run("--yes", "--user", "admin"), cli.stderr).toBe(0);
    expect(upgraded()).toEqual(["n1", "n2", "n3"]);
    expect(backend.upgraded.map(([, request]) => request.login?.user)).toEqual(["admin", undefined, undefined]);
  });

  test("davit upgrade resumes after it was killed and skips finished steps", async () => {
    const machine = new CoordinatorMachine();
    machine.installed = hash(NEW_BINARY);
    machine.previous = hash("old");
    const first = await createUpgradeFixture(machine);
    expect(await first.run("--yes")).toBe(0);
    expect(machine.done).toEqual(["restart"]);
    expect(machine.previous).toBe(hash("old"));
    const second = await createUpgradeFixture(machine);
    expect(await second.run("--yes")).toBe(0);
    expect(machine.done).toEqual(["restart"]);
  });

  test("when an interrupted upgrade has left the coordinator stopped, running davit upgrade again starts it", async () => {
    const machine = new CoordinatorMachine();
    machine.running = "";
    const { run } = await createUpgradeFixture(machine);
    expect(await run("--yes")).toBe(0);
    expect(machine.done).toEqual(["start", "upload", "restart"]);
  });

  test("davit upgrade stops at the first node that fails and explains how to continue", async () => {
    const { run, backend, upgraded, cli } = await createUpgradeFixture(new CoordinatorMachine());
    backend.joinFails = new DavitError("timeout", "upgrade n1: not ready after 60 s", { hint: "see its log" });
    expect(await run("--yes")).toBe(5);
    expect(upgraded()).toEqual(["n1"]);
    expect(cli.stderr).toMatch(/not ready after 60 s[^]*see its log; then run the same command again to continue/);
  });

  test("davit upgrade skips lost nodes and names them", async () => {
    const { run, backend, upgraded, cli, ids } = await createUpgradeFixture(new CoordinatorMachine());
    const [away] = ids;
    if (away !== undefined) backend.model.lose(away);
    expect(await run("--yes")).toBe(0);
    expect(upgraded()).toEqual(["n2", "n3"]);
    expect(cli.stderr).toContain("not connected: n1. Run the same command again when they are back");
  });

  const obstacles: readonly (readonly [string, (machine: CoordinatorMachine) => void, string])[] = [
    ["a coordinator in a terminal", (machine) => (machine.unit = ""), "was started with davit up --listen off"],
    ["a binary of a Debian package", (machine) => (machine.package = "davit"), "belongs to the Debian package davit"],
    ["a full disk", (machine) => (machine.freeKib = 1_000), "1 MiB free"],
  ];
  test.each(obstacles)("davit upgrade detects %s before it changes anything", async (_, prepare, words) => {
    const machine = new CoordinatorMachine();
    prepare(machine);
    const { run, upgraded, cli } = await createUpgradeFixture(machine);
    expect(await run("--yes")).toBe(1);
    expect(cli.stderr).toContain(words);
    expect([...machine.done, ...upgraded()]).toEqual([]);
  });

  test("davit upgrade fails before it changes anything when an agent must be upgraded over SSH and there is no key", async () => {
    const machine = upgradedMachine();
    const { run, knows, cli } = await createUpgradeFixture(machine, undefined, { SSH_AUTH_SOCK: "" });
    for (const name of ["n1", "n3"]) knows(name, 1);
    expect(await run("--yes")).toBe(1);
    expect(cli.stderr).toMatch(/n1: its agent is upgraded over SSH, but there is no key[^]*n3: /);
    expect(cli.stderr).not.toContain("n2: its agent");
    expect(machine.done).toEqual([]);
  });

  test("davit upgrade changes nothing without confirmation or with --dry-run", async () => {
    const machine = new CoordinatorMachine();
    expect(await (await createUpgradeFixture(machine)).run()).toBe(4);
    expect(await (await createUpgradeFixture(machine, ["n"])).run()).toBe(4);
    expect(await (await createUpgradeFixture(machine)).run("--dry-run")).toBe(0);
    expect(machine.done).toEqual([]);
  });
});

test("davit upgrade does not prompt when everything is up to date", async () => {
  const machine = new CoordinatorMachine();
  machine.installed = hash(NEW_BINARY);
  machine.running = hash(NEW_BINARY);
  const { run, knows, cli, backend } = await createUpgradeFixture(machine);
  const { nodeStatus } = backend.model.state;
  const { version: agentVersion } = await (await cli.context().client())("GET /v1/version");
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, agentVersion, protocol: PROTOCOL_VERSION });
  expect(await run()).toBe(0);
  expect(machine.done).toEqual([]);
  expect(cli.stdout).toContain("the coordinator and all nodes run this version");
  knows("n2", 1);
  expect(await run(), "there is nobody to ask").toBe(4);
});

test("a binary with an older schema or protocol does not replace the installed coordinator", async () => {
  const machine = new CoordinatorMachine();
  machine.formats = "schema=9 protocol=2";
  const facts = await inspectCoordinator(machine.host);
  const target = { path: "/tmp/davit", sha256: hash("older"), bytes: 1 };
  const plan = (schema: number, protocol: number) => planCoordinator(facts, target, { schema, protocol });
  expect([plan(9, 2), plan(10, 3)]).toEqual(["replace", "replace"]);
  for (const older of [plan(8, 2), plan(9, 1)])
    expect(older).toMatchObject({
      message: expect.stringContaining("/tmp/davit is older than the installed davit"),
    });
});

test("an upgrade uses SSH for a node with an incompatible agent, and skips other lost nodes", () => {
  const nodes = [
    nodeView("n1", { presence: "lost" }),
    nodeView("n2", { presence: "lost", needsUpgrade: true }),
    nodeView("n3", { protocol: 2 }),
  ];
  expect(planNodes(nodes).map(({ node, method }) => [node.name, method])).toEqual([
    ["n2", "ssh"],
    ["n3", "agent"],
    ["n1", "skip"],
  ]);
});

describe("davit upgrade --back", () => {
  test("`upgrade --back` downgrades the agents first, then the coordinator, and migrates the database to the older schema", async () => {
    const machine = new CoordinatorMachine();
    machine.previous = hash("old");
    machine.installed = hash(NEW_BINARY);
    machine.running = hash(NEW_BINARY);
    const { run, knows, backend, upgraded, cli } = await createUpgradeFixture(machine);
    knows("n2", 10);
    expect(await run("--back", "--yes"), cli.stderr).toBe(0);
    expect(upgraded()).toEqual(["n1", "n3"]);
    expect(backend.upgraded.every(([, { previous }]) => previous === true)).toBe(true);
    expect(machine.done).toEqual(["back to schema 16"]);
    expect(machine.running).toBe(hash("old"));
  });

  test("`upgrade --back` refuses a binary from before the previous release, before it changes an agent", async () => {
    const machine = Object.assign(upgradedMachine(), { previousFormats: "schema=15 protocol=10" });
    const { run, upgraded, cli } = await createUpgradeFixture(machine);
    expect(await run("--back", "--yes")).not.toBe(0);
    expect(cli.stderr).toContain("davit.previous is older than 0.6.0");
    expect([...machine.done, ...upgraded()]).toEqual([]);
  });

  test("`upgrade --back` refuses a previous binary that does not run, before it changes an agent", async () => {
    const machine = new CoordinatorMachine();
    machine.previous = hash("half of the old one");
    machine.isPreviousBroken = true;
    const { run, knows, upgraded, cli } = await createUpgradeFixture(machine);
    knows("n1", 2);
    expect(await run("--back", "--yes")).not.toBe(0);
    expect(cli.stderr).toContain("/usr/local/bin/davit.previous does not run");
    expect([upgraded(), machine.done]).toEqual([[], []]);
  });

  test("`upgrade --back` fails when there is no previous version, and does nothing if the CLI's own version is not the installed one", async () => {
    const machine = new CoordinatorMachine();
    const other = await createUpgradeFixture(machine);
    expect(await other.run("--back", "--yes")).toBe(0);
    expect(other.cli.stdout).toContain("nothing to do");
    machine.installed = hash(NEW_BINARY);
    const { run, cli } = await createUpgradeFixture(machine);
    expect(await run("--back", "--yes")).toBe(3);
    expect(cli.stderr).toContain("cannot return to the previous version");
    expect(machine.done).toEqual([]);
  });
});
