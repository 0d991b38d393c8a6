// Tests when a task with local data starts after its host has booted without a coordinator.

import { expect, test } from "vitest";
import { restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import type { State, World } from "#core/model/world.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { ViolationRecorder } from "./checks/violation.ts";
import { DataChecks } from "./volumes/data-checks.ts";
import { addVolumeControllers, BACKUP } from "./volumes/run-seed.ts";
import { VolumeModel } from "./volumes/volume-model.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const COPY = { copy: { everyMs: 60_000 } };
const AUTO_PROMOTE = { copy: { everyMs: 60_000, promoteMs: 3_600_000 } };
/** Enough for a boot and the start of a container, and less than any wait for a silent node. */
const AT_ONCE_MS = 14_000;
const LONG_MS = 150_000;

/** The volume gets its settings while its task is running. `second` has the second copy, if there is one. */
function runDatabase(...settings: readonly Partial<VolumeSpec>[]) {
  const cluster = new Cluster({ seed: "reboot", nodes: 3 });
  const model = new VolumeModel(cluster);
  const findings = new ViolationRecorder(() => cluster.simulation.nowMs);
  const checks = new DataChecks(findings, cluster, model);
  cluster.simulation.observers.push(checks, model);
  addVolumeControllers(cluster, model, checks);
  cluster.start();
  cluster.run(8_000);
  const stack = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })]);
  for (const each of [{}, ...settings]) {
    void cluster.machine.command(deployStack({ ...stack, volumes: stack.volumes.map((one) => ({ ...one, ...each })) }));
    cluster.run(each.backup === undefined ? 20_000 : 90_000);
  }
  const [replica] = cluster.state.volumeReplica.values();
  const rank = (host: Host): number => (runs(host) ? 0 : host.id === replica?.nodeId ? 1 : 2);
  const [home, second, third] = cluster.nodes.toSorted((a, b) => rank(a) - rank(b)) as [Host, Host, Host];
  const worldOf = (state: State): World => (cluster.running ?? expect.fail()).coordinator.context.worldOf(state);
  /** Cuts the power of all machines, and boots these. */
  const bootOnly = (hosts: readonly Host[], forMs: number): void => {
    for (const machine of [cluster.machine, ...cluster.nodes]) machine.powerOff();
    for (const host of hosts) host.powerOn();
    cluster.run(forMs);
    expect(findings.first).toBeUndefined();
  };
  return { cluster, home, second, third, worldOf, bootOnly };
}

function runs(host: Host): boolean {
  return host.engine.running.length > 0;
}

test("data without another copy starts at once, although no other node answers", () => {
  const { home, bootOnly } = runDatabase();
  bootOnly([home], AT_ONCE_MS);
  expect(runs(home)).toBe(true);
});

test.each([COPY, AUTO_PROMOTE, { backup: BACKUP }])(
  "after a power failure of all hosts, data starts as soon as the peers have answered: %j",
  (settings) => {
    const { cluster, home, bootOnly } = runDatabase(settings);
    bootOnly(cluster.nodes, AT_ONCE_MS);
    expect(runs(home)).toBe(true);
  },
);

test.each([COPY, { backup: BACKUP }])("data waits a minute for a silent node that may have a copy: %j", (settings) => {
  const { cluster, home, third, bootOnly } = runDatabase(settings);
  bootOnly([home, third], 55_000);
  expect(runs(home)).toBe(false);
  cluster.run(20_000);
  expect(runs(home)).toBe(true);
});

test("a silent node without a copy delays the start only briefly", () => {
  const { home, second, bootOnly } = runDatabase(AUTO_PROMOTE);
  bootOnly([home, second], 30_000);
  expect(runs(home)).toBe(true);
});

test.each(["promotion", "restore"])(
  "data that a %s has superseded does not start, not even by a command or after another reboot",
  (cause) => {
    const { cluster, home, second, worldOf, bootOnly } = runDatabase(cause === "restore" ? { backup: BACKUP } : COPY);
    home.powerOff();
    cluster.run(30_000);
    const restore = {
      ref: "shop_data",
      snapshot: "latest",
      node: second.name,
      worldOf,
      isConnected: (id: string) => id !== home.id,
    };
    void cluster.machine.command<unknown>(
      cause === "restore" ? restoreVolume(restore) : promoteVolumeReplica("shop_data", worldOf, false),
    );
    cluster.run(40_000);
    bootOnly(cluster.nodes, LONG_MS);
    expect([runs(home), runs(second)]).toEqual([false, true]);
    bootOnly([home], AT_ONCE_MS);
    expect(home.core?.dataConfirmation.use("shop_data")).toMatchObject([{ canUse: false }]);
    cluster.run(LONG_MS);
    expect(runs(home)).toBe(false);
  },
);

test.each(["peer", "coordinator", "command"])(
  "with auto_promote, data waits without a limit until a %s ends the wait",
  (end) => {
    const { cluster, home, second, third, bootOnly } = runDatabase(COPY, AUTO_PROMOTE);
    bootOnly([home, third], LONG_MS);
    expect(runs(home)).toBe(false);
    expect(home.core?.dataConfirmation.waitingVolumes).toMatchObject([
      { name: "shop_data", reason: expect.stringContaining(second.name), canUse: true },
    ]);
    if (end === "command") home.core?.dataConfirmation.use("shop_data");
    else (end === "peer" ? second : cluster.machine).powerOn();
    cluster.run(AT_ONCE_MS);
    expect(runs(home)).toBe(true);
    expect(home.core?.dataConfirmation.waitingVolumes).toEqual([]);
  },
);

test("a task that was running when its agent restarted does not wait after a crash", () => {
  const { cluster, home, second } = runDatabase(AUTO_PROMOTE);
  cluster.machine.powerOff();
  second.powerOff();
  cluster.run(30_000);
  home.killAgent();
  cluster.run(5_000);
  for (const container of home.engine.running) home.engine.remove(container);
  cluster.run(AT_ONCE_MS);
  expect(runs(home)).toBe(true);
});
