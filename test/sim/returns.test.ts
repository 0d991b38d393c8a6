// Simulates a crashed host that boots while a replacement for its task is running. Requests must be routed to the
// replacement until the original task works again.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const SEEDS = Array.from({ length: 20 }, (_, at) => at + 1);
const ONE = { mode: { kind: "replicated", replicas: 1 } } as const;

/** Addresses of the tasks that a host runs. */
function addressesOn({ isUp, engine }: Host): readonly string[] {
  return isUp ? engine.running.flatMap(({ request }) => request?.task.address ?? []) : [];
}

test.each(SEEDS)(
  "requests are routed to a replacement task until the original task works again on its rebooted host (seed %i)",
  (seed) => {
    const cluster = new Cluster({ seed: `returns ${seed}`, nodes: 4, drift: 0.002 });
    cluster.start();
    cluster.run(3_000);
    void cluster.machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", ONE)])));
    cluster.run(30_000);
    const home = cluster.nodes.find((host) => addressesOn(host).length > 0);
    const others = cluster.nodes.filter((host) => host !== home);
    home?.powerOff();
    cluster.run(20_000);
    home?.powerOn();
    const isAnswered = (): boolean => {
      const working = cluster.nodes.flatMap(addressesOn);
      return others.every(({ rules }) =>
        [...rules.table].some(([address, { standing }]) => standing === "in" && working.includes(address)),
      );
    };
    expect(isAnswered()).toBe(true);
    expect(cluster.run(60_000, () => !isAnswered())).toBe(true);
    const left = cluster.nodes.filter((host) => addressesOn(host).length > 0);
    expect(left.map(({ name }) => name)).toEqual([home?.name]);
  },
);
