// Runs stacks with `x-davit.idle` through seeded requests, deployments, drains, kills and power cuts.

import { expect, test } from "vitest";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { FakeFreezer } from "#test/agent/sleep/fake-freezer.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import type { SimContainer } from "./fakes/machine-engine.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";
import { BaseObserver } from "./world/simulation.ts";

const STACKS = ["blog", "cafe", "docs", "shop", "wiki"];
const SEEDS = Number(process.env["SLEEP_SEEDS"] ?? 1);
const HEALTH = { ...template().health, probe: { kind: "tcp", port: 80 }, startPeriodMs: 60_000 } as const;

/** Only the stacks with an even number have data, which keeps them on their node. */
function servicesOf(stack: string, version: number): readonly ServiceSpec[] {
  const settings = { template: { health: HEALTH, sleepsWithStack: true } } as const;
  const data = STACKS.indexOf(stack) % 2 === 0 && { volume: `${stack}_db` };
  const db = serviceOf(stack, "db", { ...settings, replicas: 1, ...data });
  const web = serviceOf(stack, "web", { ...settings, image: `web:v${version}` });
  const dependsOn = [{ service: db.name, condition: "service_started", required: true, restart: false }] as const;
  return [db, { ...web, dependsOn }].map((spec) => ({ ...spec, stackIdleMs: 10_000 }));
}

class SleepingCluster extends BaseObserver {
  readonly cluster: Cluster;
  readonly violations: string[] = [];
  readonly #freezers = new Map<Host, FakeFreezer>();

  constructor(seed: string) {
    super();
    this.cluster = new Cluster({ seed, nodes: 3, hasOldAgents: false });
    this.cluster.simulation.observers.push(this);
    for (const host of this.cluster.nodes)
      host.freezerOf = () => {
        // The watches end with an agent. What it has frozen stays so.
        const freezer = new FakeFreezer();
        for (const id of this.#freezers.get(host)?.frozen ?? []) freezer.frozen.add(id);
        freezer.memory = { availableBytes: 100, swappedBytes: 1_000 };
        this.#freezers.set(host, freezer);
        return freezer;
      };
  }

  override engineCalled(host: Host, what: string, container: SimContainer): void {
    const frozen = this.containersOf(container.labels["davit.stack"] ?? "", host).filter(({ isFrozen }) => isFrozen);
    if (frozen.length > 0 && ["start", "stop", "update"].includes(what))
      this.violations.push(`${host.name} asks to ${what} ${container.name} while its stack is frozen`);
  }

  containersOf(stack: string, host: Host): readonly { readonly isFrozen: boolean; readonly address: string }[] {
    return host.engine.running
      .filter(({ labels }) => labels["davit.stack"] === stack)
      .map(({ id, request }) => ({
        isFrozen: this.#freezers.get(host)?.frozen.has(id) === true,
        address: request?.task.address ?? "",
      }));
  }

  request(stack: string): void {
    for (const host of this.cluster.nodes.filter(({ core }) => core !== undefined)) {
      const [container] = this.containersOf(stack, host);
      if (container !== undefined) this.#freezers.get(host)?.connect(container.address);
      if (this.containersOf(stack, host).some(({ isFrozen }) => isFrozen))
        this.violations.push(`a request has not woken all of ${stack} on ${host.name}`);
    }
  }

  deploy(stack: string, version: number): void {
    this.cluster.machine.command(deployStack(stackOf(stack, servicesOf(stack, version)))).catch(() => undefined);
  }

  setAvailability({ id }: Host, availability: "active" | "drain"): void {
    this.cluster.machine.command(updateNode({ ref: id, patch: { availability } })).catch(() => undefined);
  }

  disturb(step: number): void {
    const { simulation, nodes, machine } = this.cluster;
    const [host, stack] = [simulation.chance.pick(nodes) as Host, simulation.chance.pick(STACKS) ?? ""];
    simulation.chance.oneOf<() => unknown>(
      () => this.request(stack),
      () => STACKS.forEach((each) => this.request(each)),
      () => this.deploy(stack, step),
      () => this.setAvailability(host, "drain"),
      () => nodes.forEach((each) => (each.powerOn(), this.setAvailability(each, "active"))),
      () => host.killAgent(),
      () => host.stopAgent(),
      () => (host.powerOff(), host.powerOn()),
      () => host.shutDown(),
      () => machine.kill(),
    )();
  }
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  "with seed %i, no frozen stack is changed, every request wakes, and each stack ends asleep on one node",
  (seed) => {
    const sleeping = new SleepingCluster(`sleeping-stacks-${seed}`);
    const { cluster } = sleeping;
    cluster.start();
    cluster.run(8_000);
    for (const stack of STACKS) sleeping.deploy(stack, 0);
    for (let step = 1; step <= 25; step++) {
      cluster.run(cluster.simulation.chance.between(100, 40_000));
      sleeping.disturb(step);
    }
    cluster.run(60_000);
    for (const host of cluster.nodes) host.powerOn();
    for (const host of cluster.nodes) sleeping.setAvailability(host, "active");
    cluster.run(600_000);
    expect(sleeping.violations).toEqual([]);
    for (const stack of STACKS) {
      const frozenByNode = cluster.nodes.map((host) =>
        sleeping.containersOf(stack, host).map(({ isFrozen }) => isFrozen),
      );
      expect(
        frozenByNode.filter(({ length }) => length > 0),
        stack,
      ).toEqual([[true, true, true]]);
    }
    const reported = [...cluster.state.nodeStatus.values()].flatMap(({ sleepingStacks = [] }) => sleepingStacks);
    expect(reported.toSorted()).toEqual(STACKS);
  },
);
