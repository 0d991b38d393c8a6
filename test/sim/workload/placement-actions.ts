// Generates user actions that change the placement or size of tasks without a new image: restarts, rebalances, new
// limits, generic resources and drains with a deadline.

import type { Command } from "#core/commands/base/command.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { rebalance } from "#core/commands/services/rebalance.ts";
import { restartService } from "#core/commands/services/services.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";

export type UserAction = { readonly what: string; readonly command: Command<unknown> };

/** Returns a random action, or undefined if there is nothing to apply it to. */
export function randomPlacementAction(cluster: Cluster, chance: SeededRandom): UserAction | undefined {
  const service = chance.pick([...cluster.state.service.values()]);
  const host = chance.pick(cluster.nodes);
  if (service === undefined || host === undefined) return undefined;
  switch (chance.below(5)) {
    case 0:
      return { what: `restart ${service.name}`, command: restartService({ ref: service.id }) };
    case 1:
    case 2: {
      const { running } = cluster;
      if (running === undefined) return undefined;
      return { what: "rebalance", command: rebalance({ worldOf: (state) => running.coordinator.worldOf(state) }) };
    }
    case 3: {
      const patch = { availability: "drain", drainDeadlineMs: chance.oneOf(5_000, 20_000, 60_000) } as const;
      return {
        what: `drain ${host.name} within ${patch.drainDeadlineMs} ms`,
        command: updateNode({ ref: host.id, patch }),
      };
    }
    default:
      return setGpusAction(
        host,
        chance.oneOf<number | readonly string[]>(0, 1, 2, 3, ["a"], ["a", "b"], ["b", "c", "d"]),
      );
  }
}

/** Returns the action that sets a node's GPUs, as a count or as IDs. */
export function setGpusAction(host: Host, gpu: number | readonly string[]): UserAction {
  return {
    what: `gpu=${String(gpu)} on ${host.name}`,
    command: updateNode({ ref: host.id, patch: { generic: { gpu } } }),
  };
}

/** Returns the stack with new limits and reservations for one random service. */
export function withRandomResources(stack: StackSpec, chance: SeededRandom): StackSpec {
  const at = chance.below(stack.services.length);
  const services = stack.services.map((service, index): ServiceSpec => {
    if (index !== at) return service;
    const { resources } = service.template;
    const limits = { ...resources.limits, cpus: chance.oneOf(0.5, 1, 2), memoryBytes: chance.oneOf(64e6, 128e6) };
    const reservations = { ...resources.reservations, cpus: chance.oneOf(0, 0.25, 0.5, 1, 2) };
    return { ...service, template: { ...service.template, resources: { limits, reservations } } };
  });
  return { ...stack, services };
}

/** Returns the services with random dependencies on earlier ones in the list. */
export function withRandomDependencies(services: readonly ServiceSpec[], chance: SeededRandom): readonly ServiceSpec[] {
  return services.map((service, at): ServiceSpec => {
    const before = chance.pick(services.slice(0, at));
    if (before === undefined || !chance.happens(0.35)) return service;
    return {
      ...service,
      dependsOn: [
        {
          service: before.name,
          condition: chance.oneOf("service_healthy", "service_healthy", "service_started"),
          required: chance.happens(0.8),
          restart: chance.happens(0.2),
        },
      ],
    };
  });
}
