// Simulates the routing rules in a machine's kernel. A change takes time and sometimes fails, as on hosts where other
// programs also change rules. The rules survive an agent restart, but not a power loss.

import type { EndpointState } from "#core/model/network/routes.ts";
import type { NetworkController } from "#ports/node-network.ts";
import { proxyConfig } from "#workers/agent/network/ingress/config/proxy-config.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

/** A real kernel needs about this long for a small rule change. */
const APPLY_MS = 15;

export type Rule = {
  readonly taskId: string;
  readonly serviceId: string;
  readonly name: string;
  readonly standing: EndpointState;
};

export class MachineRules {
  /** The rules, by endpoint address. */
  table: ReadonlyMap<string, Rule> = new Map();
  /** The addresses to which the ingress sends requests. */
  proxied: readonly string[] = [];
  /** The fraction of changes that fail. */
  trouble = 0;
  /** Whether another program has a port of the ingress. */
  isIngressPortTaken = false;
  /** The mesh always works, unless the simulation of sites replaces it. */
  mesh: NetworkController = { name: "mesh", apply: async () => {}, remove: async () => {} };
  onChange: () => void = () => undefined;
  readonly #scheduler: Scheduler;
  readonly #chance: SeededRandom;

  constructor(scheduler: Scheduler, chance: SeededRandom) {
    this.#scheduler = scheduler;
    this.#chance = chance;
  }

  /** Returns the network controllers for one agent process: the mesh, the rules and the ingress. */
  partsOf(lifetime: Lifetime): readonly NetworkController[] {
    return [this.mesh, this.#partOf(lifetime), this.#ingress()];
  }

  #ingress(): NetworkController {
    const failure = (): string | undefined => (this.isIngressPortTaken ? "port 80 is taken by nginx" : undefined);
    return {
      name: "ingress",
      servesOnlyExternalClients: true,
      get reportedProblem() {
        return failure();
      },
      get fatalError() {
        return failure();
      },
      apply: async (view) => {
        this.proxied = proxyConfig(view).routes.flatMap(({ servers }) => servers.map(({ address }) => address));
      },
      remove: async () => {},
    };
  }

  #partOf(lifetime: Lifetime): NetworkController {
    return {
      name: "rules",
      apply: ({ services }) =>
        this.#scheduler.later(this.#chance.exponential(APPLY_MS), lifetime, () => {
          if (this.#chance.happens(this.trouble)) throw new Error("the kernel says no");
          this.table = new Map(
            services.flatMap(({ serviceId, name, endpoints }) =>
              endpoints.map(
                ({ address, taskId, standing }) => [address, { taskId, serviceId, name, standing }] as const,
              ),
            ),
          );
          this.onChange();
        }),
      remove: async () => void (this.table = new Map()),
    };
  }

  powerLost(): void {
    this.proxied = [];
    this.table = new Map();
  }
}
