// Simulates the links of edge nodes. Nodes of one site always reach each other. An edge node reaches a gateway only if
// its site's uplink works, and if the meshes that both have applied agree. It reaches no other machine directly.

import { deepEqual } from "#core/base/canonical.ts";
import { pathBetween } from "#core/mesh/paths.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { NetworkController } from "#ports/node-network.ts";
import type { HopModel } from "../fakes/network.ts";
import type { Host } from "../world/host.ts";
import type { Simulation } from "../world/simulation.ts";

type ReachedGateways = NonNullable<NodeStatus["reachedGateways"]>;

export type Uplink = {
  /** The number of faults that cut the uplink now. */
  cutCount: number;
  readonly delayMs: number;
  readonly bitsPerSecond: number;
};

/** Returns the name under which edge nodes reach a host. Any other gateway address leads nowhere. */
export function publicNameOf({ name }: Host): string {
  return `${name}.example.com`;
}

export class SiteNetwork implements HopModel {
  readonly uplinks = new Map<string, Uplink>();
  readonly #simulation: Simulation;
  readonly #hosts: ReadonlyMap<string, Host>;
  /** The mesh that each host has applied. It starts without the agent, so it survives a reboot. */
  readonly #meshes = new Map<Host, MeshRoutes>();
  readonly #reachedGateways = new Map<Host, ReachedGateways>();

  /** `joinMesh` is the mesh that edge nodes got when they joined. */
  constructor(simulation: Simulation, hosts: ReadonlyMap<string, Host>, joinMesh: MeshRoutes) {
    this.#simulation = simulation;
    this.#hosts = hosts;
    const chance = simulation.chance.fork("uplinks");
    for (const host of hosts.values()) {
      host.rules.mesh = this.#meshControllerOf(host);
      if (host.plan.site === undefined) continue;
      this.#meshes.set(host, joinMesh);
      const [delayMs, bitsPerSecond] = [chance.oneOf(20, 150), chance.oneOf(64_000, 1_000_000)];
      this.uplinks.set(host.plan.site, { cutCount: 0, delayMs, bitsPerSecond });
    }
    simulation.network.hops = this;
  }

  /** Cuts a site's uplink, and returns a function that ends this cut. */
  cut(site: string): () => void {
    const change = (by: number): void => {
      const uplink = this.uplinks.get(site);
      if (uplink !== undefined) uplink.cutCount = Math.max(0, uplink.cutCount + by);
      this.#simulation.network.notifyChange();
    };
    change(1);
    return () => change(-1);
  }

  healAll(): void {
    for (const uplink of this.uplinks.values()) uplink.cutCount = 0;
  }

  isOpen(from: string, to: string): boolean {
    const [a, b] = [this.#hosts.get(from), this.#hosts.get(to)];
    if (a?.plan.site === b?.plan.site) return true;
    if (a === undefined || b === undefined) return false;
    const [edge, other] = a.plan.site === undefined ? [b, a] : [a, b];
    return this.uplinks.get(edge.plan.site ?? "")?.cutCount === 0 && this.#hasTunnel(edge, other);
  }

  slowLinkOf(from: string, to: string): Uplink | undefined {
    const [a, b] = [this.#hosts.get(from)?.plan.site, this.#hosts.get(to)?.plan.site];
    return a === b ? undefined : this.uplinks.get(a ?? b ?? "");
  }

  #hasTunnel(edge: Host, gateway: Host): boolean {
    const outward = this.#pathBetween(edge, gateway);
    if (outward?.kind !== "toGateway" || outward.endpoint.host !== publicNameOf(gateway)) return false;
    return this.#pathBetween(gateway, edge)?.kind === "toEdgeNode";
  }

  #pathBetween(from: Host, to: Host): ReturnType<typeof pathBetween> | undefined {
    const mesh = this.#meshes.get(from);
    const [own, other] = [from, to].map(({ id }) => mesh?.nodes.find(({ nodeId }) => nodeId === id));
    return mesh && own && other && pathBetween(mesh, own, other);
  }

  #meshControllerOf(host: Host): NetworkController {
    const reached = this.#reachedGateways;
    return {
      name: "mesh",
      get reachedGateways() {
        return reached.get(host) ?? [];
      },
      apply: async ({ mesh }) => this.#apply(host, mesh),
      remove: async () => {},
    };
  }

  /** As on a real host, a gateway counts as reached for as long as the routes keep its address. */
  #apply(host: Host, mesh: MeshRoutes): void {
    const { network } = this.#simulation;
    const isChanged = !deepEqual(mesh, this.#meshes.get(host));
    this.#meshes.set(host, mesh);
    if (isChanged) network.notifyChange();
    if (host.plan.site === undefined) return;
    const gateways = mesh.nodes.flatMap(({ nodeId, gateway }) => (gateway ? { nodeId, endpoint: gateway } : []));
    const earlier = this.#reachedGateways.get(host) ?? [];
    const answers = ({ nodeId }: ReachedGateways[number]): boolean =>
      this.#simulation.hosts.some(
        ({ id, address }) => id === nodeId && network.isOpen([host.address, address, host.address]),
      );
    this.#reachedGateways.set(
      host,
      gateways.filter((gateway) => earlier.some((other) => deepEqual(other, gateway)) || answers(gateway)),
    );
  }
}
