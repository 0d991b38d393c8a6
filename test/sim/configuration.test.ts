// Tests that the volume of a `./file` follows its services to other nodes until a task writes to it.

import { expect, test } from "vitest";
import { mayFitSoon } from "#api/views/diagnosis/unplaced-tasks.ts";
import type { NodePatch } from "#contract/nodes/nodes.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { oldDataNodesOf, writesInOldCopiesOf } from "#core/facts/volumes/volume-replicas.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { encodeFolder } from "#core/model/volumes/folder-contents.ts";
import { volumeByName } from "#core/model/world.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { reportLoggedBugs } from "./checks/logged-bugs.ts";
import { ViolationRecorder } from "./checks/violation.ts";
import { simHasher } from "./fakes/trust.ts";
import { SeededRandom } from "./kernel/seeded-random.ts";
import { DataChecks } from "./volumes/data-checks.ts";
import { addVolumeControllers } from "./volumes/run-seed.ts";
import { UNWRITTEN_SUFFIX, VolumeModel } from "./volumes/volume-model.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const VOLUME = `shop${UNWRITTEN_SUFFIX}`;
const FILES = encodeFolder([{ kind: "file", path: "site.conf", mode: 0o644, data: btoa("listen 80") }]);
const WEB = serviceOf("shop", "web", { replicas: 2, volume: VOLUME });
const WORKER = serviceOf("shop", "worker", { replicas: 1, volume: VOLUME });
const SETTLE_MS = 90_000;

function runSite(services: readonly ServiceSpec[] = [WEB, WORKER], seed = 0) {
  const cluster = new Cluster({ seed: `configuration ${seed}`, nodes: 3, hasOldAgents: false });
  const model = new VolumeModel(cluster);
  const findings = new ViolationRecorder(() => cluster.simulation.nowMs);
  cluster.simulation.observers.push(model);
  reportLoggedBugs(cluster.simulation.journal, findings);
  addVolumeControllers(cluster, model, new DataChecks(new ViolationRecorder(() => 0), cluster, model));
  const runningOn = (): readonly Host[] => cluster.nodes.filter((host) => host.isUp && host.engine.running.length > 0);
  /** Also checks that the tasks are never on two nodes. */
  const settle = (forMs = SETTLE_MS): void => {
    cluster.run(forMs, () => runningOn().length > 1);
    expect(runningOn().length).toBeLessThan(2);
    expect(findings.first).toBeUndefined();
  };
  const deploy = (specs: readonly ServiceSpec[]): void => {
    const [stack, id] = [stackOf("shop", specs), simHasher.hashBytes(FILES)];
    const folder = { path: "./conf", parts: [id] };
    const volumes = stack.volumes.map((one) => (one.name === VOLUME ? { ...one, folder } : one));
    const configs = [{ id, data: Buffer.from(FILES).toString("base64") }];
    void cluster.machine.command(deployStack({ ...stack, volumes, configs }));
    settle(40_000);
  };
  cluster.start();
  cluster.run(8_000);
  deploy(services);
  const [home = expect.fail()] = runningOn();
  const volume = volumeByName(cluster.state, VOLUME) ?? expect.fail();
  return {
    cluster,
    model,
    home,
    volume,
    settle,
    deploy,
    runningOn,
    countElsewhere: () => runningOn().flatMap((host) => (host === home ? [] : host.engine.running)).length,
    writesOn: (host = home) => model.diskOf(host).writesOf(VOLUME),
    patch: (patch: NodePatch, host = home) => void cluster.machine.command(updateNode({ ref: host.name, patch })),
  };
}

test("services with only configuration fail over together, and their returning node keeps no old data", () => {
  const { cluster, home, volume, settle, countElsewhere, writesOn } = runSite();
  home.powerOff();
  settle(25_000);
  expect(countElsewhere()).toBe(3);
  home.powerOn();
  cluster.run(SETTLE_MS, () => writesInOldCopiesOf(cluster.state, volume).length > 0);
  expect(oldDataNodesOf(cluster.state, volume)).toEqual([]);
  expect(writesOn()).toBeUndefined();
});

test("from the first write on, the services wait for the node of their files", () => {
  const { home, settle, countElsewhere, writesOn } = runSite();
  writesOn()?.push("write");
  settle(8_000);
  home.powerOff();
  settle();
  expect(countElsewhere()).toBe(0);
});

test("a write that a lost node could not report stays there as old data", () => {
  const { cluster, home, volume, settle, countElsewhere, writesOn } = runSite();
  writesOn()?.push("write");
  home.powerOff();
  settle();
  home.powerOn();
  cluster.run(SETTLE_MS);
  expect(countElsewhere()).toBe(3);
  expect(writesOn()).toEqual(["write"]);
  expect(writesInOldCopiesOf(cluster.state, volume)).toMatchObject([{ nodeId: home.id }]);
});

test.each(["drain", "shutdown"])("a %s takes along what a task writes to its configuration as it stops", (cause) => {
  const { cluster, home, settle, patch, runningOn, countElsewhere, writesOn } = runSite();
  if (cause === "drain") patch({ availability: "drain" });
  else void home.shutDown();
  cluster.run(SETTLE_MS, () => home.engine.running.length === 0);
  writesOn()?.push("write");
  settle();
  expect(countElsewhere()).toBe(3);
  expect(writesOn(runningOn()[0])).toEqual(["write"]);
});

test("configuration that a user has moved across all nodes still fails over", () => {
  const { cluster, home, settle, runningOn } = runSite();
  const { worldOf } = (cluster.running ?? expect.fail()).coordinator.context;
  for (const host of cluster.nodes.filter((other) => other !== home)) {
    void cluster.machine.command(moveVolume({ ref: VOLUME, node: host.name, worldOf }));
    settle();
    expect(runningOn().map(({ name }) => name)).toEqual([host.name]);
  }
  runningOn()[0]?.powerOff();
  settle();
  expect(runningOn().map((host) => host.engine.running.length)).toEqual([3]);
});

test("configuration follows a new constraint of its service", () => {
  const { cluster, home, deploy, settle, runningOn } = runSite([WEB]);
  const { name = "" } = cluster.nodes.findLast((host) => host !== home) ?? {};
  const constraints = [{ attribute: "node.hostname", operator: "==", value: name }] as const;
  deploy([{ ...WEB, template: { ...WEB.template, placement: { ...WEB.template.placement, constraints } } }]);
  settle();
  expect(runningOn().map((host) => host.name)).toEqual([name]);
});

test("a command does not give up on a service whose configuration is about to fail over", () => {
  const { cluster, home } = runSite([WEB]);
  const world = (cluster.running ?? expect.fail()).coordinator.context.worldOf(cluster.state);
  const presence = new Map([...world.presence, [home.id, "lost"] as const]);
  const tasks = [...cluster.state.task.values()];
  expect(mayFitSoon(world, WEB.template, tasks)).toBe(false);
  expect(mayFitSoon({ ...world, presence }, WEB.template, tasks)).toBe(true);
});

test.each([
  [10_000, true],
  [130_000, false],
])("a command waits two minutes for a Docker that does not answer (%d ms)", (downMs, waits) => {
  const { cluster, home } = runSite([WEB]);
  const status = cluster.state.nodeStatus.get(home.id) ?? expect.fail();
  const { context } = (cluster.running ?? expect.fail()).coordinator;
  const engine = { reason: "Docker does not answer", sinceMs: context.clock.nowMs() - downMs };
  const nodeStatus = new Map([...cluster.state.nodeStatus, [home.id, { ...status, conditions: { engine } }] as const]);
  expect(mayFitSoon(context.worldOf({ ...cluster.state, nodeStatus }), WEB.template, [])).toBe(waits);
});

test("configuration fails over only after the service's replace_after", () => {
  const { home, settle, countElsewhere } = runSite([{ ...WEB, replaceAfterMs: 120_000 }]);
  home.powerOff();
  settle(110_000);
  expect(countElsewhere()).toBe(0);
  settle(25_000);
  expect(countElsewhere()).toBe(2);
});

test.each([
  { kind: "volume", volume: "shop_data", target: "/more", readOnly: false },
  { kind: "bind", source: "/srv/data", target: "/more", readOnly: false },
] as const)("configuration stays with the data that one of its services has in a $kind mount", (mount) => {
  const { container } = WORKER.template;
  const template = { ...WORKER.template, container: { ...container, mounts: [...container.mounts, mount] } };
  const { home, settle, countElsewhere } = runSite([WEB, { ...WORKER, template }]);
  home.powerOff();
  settle();
  expect(countElsewhere()).toBe(0);
});

test("a move that fails does not hold up a drain, and is tried again later", () => {
  const { cluster, model, home, settle, patch, countElsewhere } = runSite();
  for (const host of cluster.nodes) model.fullHosts.add(host);
  patch({ availability: "drain" });
  settle();
  expect([home.engine.running.length, countElsewhere()]).toEqual([0, 0]);
  model.fullHosts.clear();
  settle();
  expect(countElsewhere()).toBe(3);
});

test.each([1, 2, 3, 4, 5, 6])("after random losses and drains, the services run and no write is gone: %i", (seed) => {
  const { cluster, model, patch, runningOn, writesOn } = runSite(undefined, seed);
  const chance = new SeededRandom(`faults ${seed}`);
  const written: string[] = [];
  for (let round = 0; round < 12; round++) {
    const [user] = runningOn();
    const host = (chance.happens(0.6) ? user : cluster.nodes[chance.below(3)]) ?? cluster.nodes[0];
    if (round === 9 && user !== undefined) for (const list of [written, writesOn(user)]) list?.push("write");
    if (chance.happens(0.5)) host?.powerOff();
    else patch({ availability: "drain" }, host);
    cluster.run(chance.exponential(15_000));
    host?.powerOn();
    patch({ availability: "active" }, host);
    cluster.run(chance.exponential(15_000));
  }
  cluster.run(SETTLE_MS);
  expect(runningOn().map((host) => host.engine.running.length)).toEqual([3]);
  expect([...new Set(cluster.nodes.flatMap((host) => model.diskOf(host).allWrites))]).toEqual(written);
});
