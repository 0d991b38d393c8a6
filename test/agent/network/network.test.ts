// Tests how a node applies routes. They are saved before they are applied, and applied before they are acknowledged or
// a container starts. The agent and the coordinator's session are real, and the network controllers are fakes.

import { beforeAll, describe, expect, test } from "vitest";
import { createVerifier } from "#auth/verifier.ts";
import { asId, type TaskId } from "#core/base/ids.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import type { MeshRoutes, Routes, RoutesSection, ServiceRoutes } from "#core/model/network/routes.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { NetworkController, NetworkView } from "#ports/node-network.ts";
import type { PeerLinks } from "#ports/peer-links.ts";
import { createHasher } from "#system/hasher.ts";
import { NODE, NODE_ID, type AgentWorld, sectionsOf, taskId, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";

const CHAIN: EpochHistory = [{ epoch: 1, nonce: "a" }];
const hasher = createHasher();

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

const MESH: MeshRoutes = {
  kind: "mesh",
  addressPool: "10.210.0.0/16",
  servicePool: "10.210.224.0/19",
  encryption: "wireguard",
  port: 51_820,
  nodes: [
    {
      nodeId: NODE_ID,
      name: "n1",
      number: 1,
      subnet: NODE.subnet,
      meshAddress: "10.210.0.1",
      endpoint: { host: "10.0.0.11", port: 51_820 },
    },
  ],
};

function serviceOf(name: string, ...tasks: readonly TaskId[]): ServiceRoutes {
  return {
    kind: "service",
    serviceId: asId<"service">(name),
    name,
    shortName: name,
    balance: "random",
    networks: [],
    ports: [],
    namedPorts: [],
    endpoints: tasks.map((id, at) => ({
      taskId: id,
      nodeId: NODE_ID,
      address: `10.210.1.${10 + at}`,
      slot: at + 1,
      weight: 100,
      standing: "waiting",
    })),
  };
}

function routesOf(sections: Readonly<Record<string, RoutesSection>>): Routes["sections"] {
  return Object.fromEntries(
    Object.entries(sections).map(([key, content]) => [key, { hash: hasher.hash(JSON.stringify(content)), content }]),
  );
}

/** A network controller that records the services of each view. It waits for `hold` and fails while `error` is set. */
class RecordingController implements NetworkController {
  readonly name: string;
  readonly applied: (readonly string[])[] = [];
  reportedProblem: string | undefined;
  hold: Promise<void> = Promise.resolve();
  underWay = 0;

  constructor(name: string) {
    this.name = name;
  }

  async apply(view: NetworkView): Promise<void> {
    this.underWay += 1;
    expect(this.underWay).toBe(1);
    await this.hold;
    this.underWay -= 1;
    if (this.reportedProblem !== undefined) throw new Error(this.reportedProblem);
    this.applied.push(view.services.map((service) => service.name));
  }

  async remove(): Promise<void> {}
}

/** Records the addresses that the agent listens on and dials. */
class RecordingLinks implements PeerLinks {
  readonly listened: string[] = [];
  readonly dialled: string[] = [];

  async listenAt(address: string): Promise<void> {
    this.listened.push(address);
  }

  async dial(address: string): Promise<never> {
    this.dialled.push(address);
    throw new Error("connection refused");
  }

  async isReachable(): Promise<boolean> {
    return false;
  }

  countOtherPackets(): number {
    return 0;
  }

  close(): void {}
}

async function startAgent(
  parts: readonly NetworkController[],
  links?: PeerLinks,
  protocol?: number,
): Promise<{ world: AgentWorld; side: CoordinatorSide }> {
  const world = agentWith(keys);
  world.parts = parts;
  world.protocol = protocol;
  if (links !== undefined) world.peers = { links, verifierOf: (key) => createVerifier(() => [key]) };
  await world.start();
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  side.routes = routesOf({ mesh: MESH, "service/web": serviceOf("web", taskId(1)) });
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  return { world, side };
}

/** Connects and sends the current routes and assignments, as `Sessions` does. */
async function connect(world: AgentWorld, side: CoordinatorSide) {
  const { link, opening } = side.connect(world);
  const session = await opening;
  session.sendRoutes();
  session.sendAssignments();
  await world.clock.advance(20);
  return { link, session };
}

/** Adds a second task of the service to the routes and to the assignments. */
function assignSecondTask(side: CoordinatorSide, session: Awaited<ReturnType<typeof connect>>["session"]): void {
  side.revision = 2;
  side.routes = routesOf({ mesh: MESH, "service/web": serviceOf("web", taskId(1), taskId(2)) });
  side.sections = sectionsOf([NODE, taskAssignmentOf(1), taskAssignmentOf(2)]);
  session.sendRoutes();
  session.sendAssignments();
}

describe("peers of a node", () => {
  test("a node connects to its peers as soon as its mesh is set up, even if the kernel refuses the firewall rules", async () => {
    const [mesh, firewall, links] = [
      new RecordingController("mesh"),
      new RecordingController("firewall"),
      new RecordingLinks(),
    ];
    mesh.reportedProblem = "no interface";
    firewall.reportedProblem = "the kernel says no";
    const { world, side } = await startAgent([mesh, firewall], links);
    const { session } = await connect(world, side);
    expect(links.listened).toEqual([]);
    mesh.reportedProblem = undefined;
    await world.clock.advance(1_000);
    expect(links.listened).toContain("10.210.0.1");
    // a node that joins while the firewall still fails is dialled too
    const [node] = MESH.nodes;
    if (node === undefined) throw new Error("the node is in its mesh");
    const nodes = [node, { ...node, nodeId: asId<"node">("m".repeat(25)), number: 2, meshAddress: "10.210.0.2" }];
    side.routes = routesOf({ mesh: { ...MESH, nodes }, "service/web": serviceOf("web", taskId(1)) });
    session.sendRoutes();
    await world.clock.advance(100);
    expect(links.dialled).toContain("10.210.0.2");
  });
});

/** An outdated agent gets its routes as plain frames, which a test can read. */
const WITHOUT_PACKING = PREVIOUS_RELEASE.protocol - 1;

describe("routes on a node", () => {
  test("a node applies its network configuration before it starts a container, and then acknowledges the configuration's revision", async () => {
    const part = new RecordingController("firewall");
    const { world, side } = await startAgent([part]);
    let release = (): void => {};
    part.hold = new Promise((resolve) => (release = resolve));
    await connect(world, side);
    expect(world.status(1)).toMatchObject({
      state: "preparing",
      reason: "waits for its network on n1: being set up",
    });
    expect(world.engine.running).toEqual([]);
    expect(side.routesApplied).toEqual([]);
    release();
    await world.clock.advance(50);
    expect(world.status(1)).toMatchObject({ state: "running" });
    expect(side.routesApplied.at(-1)).toBe(1);
    expect(part.applied.at(-1)).toEqual(["web"]);
  });

  test("once a task is starting, its status no longer says that it is waiting for the network", async () => {
    const part = new RecordingController("firewall");
    const { world, side } = await startAgent([part]);
    const { promise, resolve } = Promise.withResolvers<void>();
    part.hold = promise;
    world.engine.startContainer = () => world.clock.sleep(1_000);
    await connect(world, side);
    expect(world.status(1)?.reason).toContain("waits for its network");
    resolve();
    await world.clock.advance(50);
    expect(world.status(1)).toMatchObject({ state: "starting", reason: "" });
  });

  test("a task does not start until it appears in the node's network configuration", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")]);
    side.routes = routesOf({ mesh: MESH });
    const { session } = await connect(world, side);
    expect(world.engine.running).toEqual([]);
    side.revision = 2;
    side.routes = routesOf({ mesh: MESH, "service/web": serviceOf("web", taskId(1)) });
    session.sendRoutes();
    await world.clock.advance(50);
    expect(world.engine.running).toHaveLength(1);
  });

  test("a node saves its network configuration to disk before acknowledging it, and also acknowledges a later revision without changes", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")]);
    const { session } = await connect(world, side);
    expect(world.disk.durable.get("routes.json")).toContain('"generation":1');
    side.revision = 7;
    session.sendRoutes();
    expect(side.routesApplied.at(-1)).toBe(7);
  });

  test("when the agent cannot apply its network configuration, it reports the error and retries; new tasks wait, and running tasks continue", async () => {
    const part = new RecordingController("firewall");
    const { world, side } = await startAgent([part]);
    const { session } = await connect(world, side);
    expect(world.engine.running).toHaveLength(1);
    part.reportedProblem = "nft: no such table";
    assignSecondTask(side, session);
    await world.clock.advance(100);
    expect(world.status(2)?.reason).toBe("waits for its network on n1: firewall: nft: no such table");
    expect((await world.core.readNodeInfo()).networkError).toBe("firewall: nft: no such table");
    expect(world.engine.running).toHaveLength(1);
    expect(side.routesApplied.at(-1)).toBe(1);
    expect(session.routesLagMs).toBeGreaterThan(0);
    part.reportedProblem = undefined;
    await world.clock.advance(1_000);
    expect(world.engine.running).toHaveLength(2);
    expect(side.routesApplied.at(-1)).toBe(2);
    expect(session.routesLagMs).toBe(0);
    expect((await world.core.readNodeInfo()).networkError).toBeUndefined();
  });

  test("a slow or failing ingress proxy delays the acknowledgement of a node's network configuration, but not the start of tasks", async () => {
    const firewall = new RecordingController("firewall");
    const ingress = Object.assign(new RecordingController("ingress"), { servesOnlyExternalClients: true as const });
    const { world, side } = await startAgent([firewall, ingress]);
    let release = (): void => {};
    ingress.hold = new Promise((resolve) => (release = resolve));
    const { session } = await connect(world, side);
    expect(world.engine.running).toHaveLength(1);
    expect(side.routesApplied).toEqual([]);
    assignSecondTask(side, session);
    await world.clock.advance(100);
    expect(world.engine.running).toHaveLength(2);
    ingress.reportedProblem = "the proxy does not answer";
    release();
    await world.clock.advance(100);
    expect((await world.core.readNodeInfo()).networkError).toBe("ingress: the proxy does not answer");
    expect(side.routesApplied).toEqual([]);
    ingress.reportedProblem = undefined;
    await world.clock.advance(2_000);
    expect(side.routesApplied.at(-1)).toBe(2);
  });

  test.each([
    ["awaits_reload", undefined, "awaits_reload"],
    ["awaits_reload", "nft failed", undefined],
    ["rejected", "nft failed", "rejected"],
  ] as const)("the ingress fault %s, with the firewall's problem %s, is reported as %s", async (fault, other, kind) => {
    const works = { apply: async () => {}, remove: async () => {} };
    const { world, side } = await startAgent([
      { ...works, name: "firewall", reportedProblem: other },
      { ...works, name: "ingress", servesOnlyExternalClients: true, reportedProblem: "a.test/", ingressFault: fault },
    ]);
    await connect(world, side);
    const { networkError, ingressFault } = await world.core.readNodeInfo();
    expect([networkError, ingressFault]).toEqual([expect.stringContaining("ingress: a.test/"), kind]);
  });

  test("the agent's network controllers apply a network configuration one after another, and each ends up with the newest version", async () => {
    const [mesh, firewall] = [new RecordingController("mesh"), new RecordingController("firewall")];
    const { world, side } = await startAgent([mesh, firewall]);
    let release = (): void => {};
    mesh.hold = new Promise((resolve) => (release = resolve));
    const { session } = await connect(world, side);
    for (const name of ["two", "three", "four"]) {
      side.revision += 1;
      side.routes = routesOf({ mesh: MESH, [`service/${name}`]: serviceOf(name, taskId(1)) });
      session.sendRoutes();
      await world.clock.advance(1);
    }
    expect(firewall.applied).toEqual([]);
    release();
    await world.clock.advance(50);
    expect(mesh.applied.at(-1)).toEqual(["four"]);
    expect(firewall.applied.at(-1)).toEqual(["four"]);
    expect(mesh.applied.length).toBeLessThanOrEqual(3);
    expect(side.routesApplied.at(-1)).toBe(4);
  });

  test("after a reboot without a coordinator, a node applies its saved network configuration before any container starts", async () => {
    const part = new RecordingController("firewall");
    const { world, side } = await startAgent([part]);
    await connect(world, side);
    expect(world.engine.running).toHaveLength(1);
    part.applied.length = 0;
    part.reportedProblem = "not yet";
    await world.reboot();
    await world.clock.advance(100);
    expect(world.engine.running).toEqual([]);
    part.reportedProblem = undefined;
    await world.clock.advance(3_000);
    expect(part.applied.length).toBeGreaterThan(0);
    expect(world.engine.running).toHaveLength(1);
  });

  test("on connecting, the agent reports the version of its network configuration, so the coordinator sends only the differences", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")], undefined, WITHOUT_PACKING);
    await connect(world, side);
    await world.stop();
    await world.start();
    side.revision = 3;
    side.routes = { ...side.routes, ...routesOf({ "service/api": serviceOf("api") }) };
    const { link } = await connect(world, side);
    const sent = link.coordinator.sent.filter((frame) => frame.type === "routes");
    expect(sent).toMatchObject([{ delta: { base: { epoch: 1, generation: 1 }, generation: 3, drop: [] } }]);
    expect(Object.keys(sent[0]?.delta.put ?? {})).toEqual(["service/api"]);
    expect(side.routesApplied.at(-1)).toBe(3);
  });
});

describe("the transfer of routes", () => {
  test.each([
    [WITHOUT_PACKING, false],
    [PREVIOUS_RELEASE.protocol, true],
  ])("an agent with protocol %i gets the coordinator's routes, packed: %s", async (protocol, isPacked) => {
    const { world, side } = await startAgent([new RecordingController("firewall")], undefined, protocol);
    const { link, session } = await connect(world, side);
    assignSecondTask(side, session);
    await world.clock.advance(50);
    const sent = link.coordinator.sent.filter((frame) => frame.type === "routes");
    expect(sent.map(({ packed }) => packed !== undefined)).toEqual([isPacked, isPacked]);
    expect(world.core.routes.sections).toEqual(side.routes);
  });

  test("a large network configuration is sent in chunks, with heartbeats in between, and is applied as a whole", async () => {
    const part = new RecordingController("firewall");
    const { world, side } = await startAgent([part], undefined, WITHOUT_PACKING);
    const names = Array.from({ length: 400 }, (_, at) => `service-${String(at).padStart(3, "0")}`);
    side.routes = routesOf({
      mesh: MESH,
      ...Object.fromEntries(names.map((name) => [`service/${name}`, serviceOf(name, taskId(1))])),
    });
    const { link } = await connect(world, side);
    await world.clock.advance(200);
    const sizes = link.coordinator.sent.flatMap((frame) =>
      frame.type === "routes" ? [JSON.stringify(frame).length] : [],
    );
    expect(sizes.length).toBeGreaterThan(3);
    expect(Math.max(...sizes)).toBeLessThan(32 * 1024);
    expect(part.applied.at(-1)).toEqual(names);
    expect(part.applied.every((services) => services.length === 0 || services.length === 400)).toBe(true);
  });

  test("a node is sent one network configuration update at a time, and changes made in the meantime follow as a single update", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")]);
    const { link, session } = await connect(world, side);
    for (let revision = 2; revision < 30; revision++) {
      side.revision = revision;
      side.routes = routesOf({ mesh: MESH, "service/web": serviceOf(`web-${revision}`, taskId(1)) });
      session.sendRoutes();
    }
    await world.clock.advance(50);
    expect(link.coordinator.sent.filter((frame) => frame.type === "routes")).toHaveLength(3);
    expect(side.routesApplied.at(-1)).toBe(29);
  });

  test("when a node lacks the base version for an incremental update, the coordinator sends the full network configuration", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")]);
    const { link, session } = await connect(world, side);
    link.coordinator.alter = (frame) =>
      frame.type === "routes" && frame.delta.base !== undefined
        ? { ...frame, delta: { ...frame.delta, base: { epoch: 9, generation: 9 } } }
        : frame;
    side.revision = 2;
    side.routes = routesOf({ mesh: MESH, "service/api": serviceOf("api", taskId(1)) });
    session.sendRoutes();
    await world.clock.advance(50);
    expect(side.routesApplied.at(-1)).toBe(2);
    expect(Object.keys(world.core.routes.sections).sort()).toEqual(["mesh", "service/api"]);
  });

  test("secret parts of the network configuration are never written to disk, so they are missing after a reboot until the coordinator resends them", async () => {
    const { world, side } = await startAgent([new RecordingController("firewall")]);
    side.routes = { ...side.routes, ...routesOf({ "secret/key": serviceOf("the-secret") }) };
    await connect(world, side);
    expect(Object.keys(world.core.routes.sections)).toContain("secret/key");
    expect([...world.disk.durable.values()].join()).not.toContain("the-secret");
    await world.stop();
    await world.start();
    expect(Object.keys(world.core.routes.sections)).toContain("secret/key");
    await world.reboot();
    expect(Object.keys(world.core.routes.sections)).not.toContain("secret/key");
    await connect(world, side);
    expect(Object.keys(world.core.routes.sections)).toContain("secret/key");
  });
});
