// Tests which node a task is placed on, and the reason that is reported when no node is eligible.

import { describe, expect, test } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { PortSpec, TaskTemplate } from "#core/model/services/service-spec.ts";
import { ClusterUsage } from "#core/place/cluster-usage.ts";
import { templateKeyOf } from "#core/place/node-usage.ts";
import { explainPlacement, place, type Placement } from "#core/place/place.ts";
import type { PlacementRequest } from "#core/place/placement-request.ts";
import { listsOf } from "#test/fakes/pins.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const WEB = asId<"service">("web");

function requestFor(from: TaskTemplate, changes: Partial<PlacementRequest> = {}): PlacementRequest {
  const templateKey = templateKeyOf(WEB, JSON.stringify(from), 0);
  return {
    serviceId: WEB,
    version: 1,
    templateKey,
    template: from,
    mode: { kind: "replicated", replicas: 1 },
    nodesToAvoid: new Set(),
    ...changes,
  };
}

function tryPlace(world: WorldModel, from: TaskTemplate, changes: Partial<PlacementRequest> = {}): Placement {
  return place(world.world(), new ClusterUsage(world.state, false), world.nowMs, requestFor(from, changes));
}

function reason(answer: Placement): string {
  return "reason" in answer ? answer.reason : `placed on ${answer.placed.nodeId}`;
}

function threeNodes(): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  return world;
}

function placing(changes: Partial<TaskTemplate["placement"]>): TaskTemplate {
  return template({ placement: { constraints: [], spreadOver: [], maxPerNode: 0, platforms: [], ...changes } });
}

function reserving(cpus: number, memoryBytes = 0, generic: Record<string, number> = {}): TaskTemplate {
  const limits = { cpus: 0, memoryBytes: 0, pids: 0 };
  return template({ resources: { limits, reservations: { cpus, memoryBytes, generic } } });
}

function port(from: number, to = from, hostIp?: string): PortSpec {
  const spec: PortSpec = { target: 80, published: { from, to }, protocol: "tcp", mode: "host" };
  return hostIp === undefined ? spec : { ...spec, hostIp };
}

describe("filters", () => {
  const cases: readonly (readonly [string, (world: WorldModel, id: NodeId) => void, TaskTemplate, string])[] = [
    ["a draining node", (world, id) => world.availability(id, "drain"), template(), "is draining"],
    ["a paused node", (world, id) => world.availability(id, "pause"), template(), "is paused"],
    ["a lost node", (world, id) => world.lose(id), template(), "is down"],
    ["a silent node", (world, id) => world.presence.set(id, "silent"), template(), "does not answer"],
    [
      "a node without the label",
      () => undefined,
      placing({ constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] }),
      "lacks label disk=ssd",
    ],
    [
      "a node that is not to be it",
      () => undefined,
      placing({ constraints: [{ attribute: "node.hostname", operator: "!=", value: "n1" }] }),
      "has node.hostname=n1",
    ],
    ["a node of another platform", () => undefined, placing({ platforms: ["linux/arm64"] }), "cannot run linux/arm64"],
    [
      "a node whose agent is outdated",
      (world, id) => world.useOldAgent(id),
      template(),
      "has an agent older than 0.6.0: run `davit upgrade`",
    ],
    ["a node with too few processors", () => undefined, reserving(4.5), "lacks 4.5 CPUs free"],
    ["a node with too little memory", () => undefined, reserving(0, 2 ** 40), "lacks 1048576 MiB of memory free"],
    ["a node without the device", () => undefined, reserving(0, 0, { gpu: 1 }), "lacks 1 gpu"],
    [
      "a node where something else listens",
      () => undefined,
      template({ ports: [port(22)] }),
      "has port 22/tcp taken by something outside davit",
    ],
  ];
  test.each(cases)(
    "the scheduler does not place a task on %s, and reports the reason",
    (_title, prepare, from, why) => {
      const world = new WorldModel();
      const id = world.node("n1");
      prepare(world, id);
      expect(reason(tryPlace(world, from))).toBe(`1 node ${why}`);
      const [explanation] = explainPlacement(
        world.world(),
        new ClusterUsage(world.state, false),
        world.nowMs,
        requestFor(from),
      );
      expect(explanation).toMatchObject({ isEligible: false, reason: why });
    },
  );

  test("a platform requirement matches a node's CPU architecture under both Docker's name and the kernel's name for it", () => {
    expect(reason(tryPlace(threeNodes(), placing({ platforms: ["linux/amd64"] })))).toBe("placed on n1");
  });

  describe("nodes that are still connecting after the coordinator starts", () => {
    const starting = (...names: readonly string[]): WorldModel => {
      const world = threeNodes();
      for (const name of names) {
        world.presence.set(asId(name), "silent");
        world.connecting.add(asId(name));
      }
      return world;
    };

    test("placement waits for nodes that are still connecting, and then spreads the waiting tasks over all nodes", () => {
      const world = starting("n2", "n3");
      world.deploy("web", { kind: "replicated", replicas: 3 }, template());
      world.run(2_000);
      expect(world.running("web")).toEqual([]);
      expect(world.live("web").map(({ waitReason }) => waitReason)).toEqual(
        Array(3).fill("more nodes may connect within 6 s, and otherwise the first node would get all tasks"),
      );
      expect(world.plan()).toEqual([]);
      for (const name of ["n2", "n3"]) world.presence.set(asId(name), "ready");
      world.connecting.clear();
      world.run(3_000);
      expect(world.running("web").map(({ nodeId }) => nodeId)).toEqual(["n1", "n2", "n3"]);
    });

    test("placement does not wait for connecting nodes that are lost, draining, or not eligible for the task", () => {
      const lost = starting("n2", "n3");
      lost.lose(asId("n2"));
      lost.availability(asId("n3"), "drain");
      expect(reason(tryPlace(lost, template()))).toBe("placed on n1");
      const labelled = starting("n2", "n3");
      const onN1 = placing({ constraints: [{ attribute: "node.hostname", operator: "==", value: "n1" }] });
      expect(reason(tryPlace(labelled, onN1))).toBe("placed on n1");
      expect(reason(tryPlace(labelled, template(), { boundNodeId: asId("n1") }))).toBe("placed on n1");
    });
  });

  test("a completed task is not replaced, but no longer reserves resources or counts for anti-affinity", () => {
    const world = new WorldModel();
    world.node("n1");
    const asked = { ...reserving(4), ports: [port(80)] };
    const once = { ...asked, restart: { ...asked.restart, condition: "none" as const } };
    world.deploy("migration", { kind: "replicated", replicas: 1 }, once);
    world.run(2_000);
    const apart = placing({ antiAffinity: [{ service: "migration", required: true }] });
    expect(reason(tryPlace(world, asked))).toBe("1 node lacks 4 CPUs free");
    expect(reason(tryPlace(world, apart))).toBe("1 node runs migration, which anti-affinity excludes");
    for (const { id } of world.live("migration")) world.status(id, { state: "complete", exhausted: true });
    expect(reason(tryPlace(world, asked))).toBe("placed on n1");
    expect(reason(tryPlace(world, apart))).toBe("placed on n1");
    expect(world.live("migration")).toHaveLength(1);
    expect(world.plan()).toEqual([]);
  });

  test("a completed task does not count towards the maximum number of tasks per node", () => {
    const world = new WorldModel();
    world.node("n1");
    const once = { ...placing({ maxPerNode: 1 }), restart: { ...template().restart, condition: "none" as const } };
    world.deploy("import", { kind: "replicated", replicas: 2 }, once);
    world.run(2_000);
    const [first] = world.running("import");
    expect(world.running("import")).toHaveLength(1);
    world.status(first?.id ?? asId(""), { state: "complete", exhausted: true });
    world.run(2_000);
    expect(world.running("import").map(({ slot }) => slot)).toEqual([2]);
    expect(world.plan()).toEqual([]);
  });

  test("the reasons why nodes are not eligible are sorted by frequency", () => {
    const world = threeNodes();
    world.node("n4", { disk: "ssd" });
    world.availability(asId("n3"), "drain");
    world.lose(asId("n4"));
    const from = placing({ constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] });
    expect(reason(tryPlace(world, from))).toBe("2 nodes lack label disk=ssd; 1 node is down; 1 node is draining");
  });

  test("in a cluster without nodes, a waiting task's reason says how to add a node", () => {
    expect(reason(tryPlace(new WorldModel(), template()))).toBe(
      "there are no nodes; add one with `davit node add user@host`",
    );
  });

  test("the wait reason of a task that is bound to one node names that node", () => {
    const world = threeNodes();
    world.availability(asId("n2"), "pause");
    expect(reason(tryPlace(world, template(), { boundNodeId: asId("n2") }))).toBe("n2 is paused");
  });
});

describe("host ports", () => {
  test("a host port range gives each task its own port until all ports are taken", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", { kind: "replicated", replicas: 3 }, template({ ports: [port(8080, 8081)] }));
    world.run(3_000);
    expect(world.running("web").flatMap((task) => task.hostPorts.map((one) => one.published))).toEqual([8080, 8081]);
    expect(world.live("web").find((task) => task.nodeId === undefined)?.waitReason).toBe(
      "1 node has all ports 8080–8081/tcp taken by another task of the service",
    );
    expect(world.plan()).toEqual([]);
  });

  test("when a service publishes a port on every node, no task gets that port as a host port", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", { kind: "replicated", replicas: 3 }, template({ ports: [{ ...port(80), mode: "ingress" }] }));
    const service = [...world.state.service.values()].find(({ name }) => name === "web");
    if (service === undefined) throw new Error("it was deployed");
    world.state.service.set(service.id, { ...service, ports: [{ published: 80, target: 80, protocol: "tcp" }] });
    world.run(5_000);
    expect(world.running("web").map((task) => task.hostPorts)).toEqual([[], [], []]);
    expect(reason(tryPlace(world, template({ ports: [port(80)] })))).toBe(
      "1 node has port 80/tcp taken by web, on every node",
    );
  });

  test("a host port can be bound on two different addresses, but not on a specific address and the wildcard address at once", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("a", { kind: "replicated", replicas: 1 }, template({ ports: [port(80, 80, "10.0.0.1")] }));
    world.run(2_000);
    expect(reason(tryPlace(world, template({ ports: [port(80, 80, "10.0.0.2")] })))).toBe("placed on n1");
    expect(reason(tryPlace(world, template({ ports: [port(80)] })))).toBe("1 node has port 80/tcp taken by a");
  });
});

describe("host ports and other listeners on the host", () => {
  const withListener = (address?: string): WorldModel => {
    const world = new WorldModel();
    const id = world.node("n1");
    const status = world.state.nodeStatus.get(id);
    if (status === undefined) expect.fail("it has a status");
    const listener = { protocol: "tcp", port: 5432, ...(address === undefined ? {} : { address }) } as const;
    world.state.nodeStatus.set(id, { ...status, listeners: [listener] });
    return world;
  };
  const taken = "1 node has port 5432/tcp taken by something outside davit";

  test.each([
    ["on the same address", "10.0.0.1", "10.0.0.1", taken],
    ["on another address", "10.0.0.1", "127.0.0.1", "placed on n1"],
    ["on all addresses, not only on the same one", "127.0.0.1", undefined, taken],
    ["on one of the same addresses", undefined, "10.0.0.1", taken],
  ])(
    "a process that listens on a host port blocks a task only if their addresses overlap (case: the task requests the port %s)",
    (_name, listens, hostIp, expected) => {
      expect(reason(tryPlace(withListener(listens), template({ ports: [port(5432, 5432, hostIp)] })))).toBe(expected);
    },
  );
});

describe("ranking", () => {
  test("nodes are ranked by fewest tasks of the service, then by least reserved resources, then by smallest ID", () => {
    const world = threeNodes();
    expect(reason(tryPlace(world, template()))).toBe("placed on n1");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template());
    world.run(2_000);
    expect(reason(tryPlace(world, template()))).toBe("placed on n2");
    world.deploy("big", { kind: "replicated", replicas: 1 }, reserving(2));
    world.run(2_000);
    expect(world.running("big")[0]?.nodeId).toBe("n2");
    expect(reason(tryPlace(world, template()))).toBe("placed on n3");
  });

  test("a spread preference takes precedence over choosing the node with the fewest tasks", () => {
    const world = new WorldModel();
    for (const [name, zone] of Object.entries({ n1: "a", n2: "a", n3: "b" })) world.node(name, { zone });
    const spread = placing({ spreadOver: ["node.labels.zone"] });
    world.deploy("web", { kind: "replicated", replicas: 4 }, spread);
    world.run(3_000);
    expect(
      world
        .running("web")
        .map((task) => task.nodeId)
        .sort(),
    ).toEqual(["n1", "n2", "n3", "n3"]);
    expect(world.plan()).toEqual([]);
  });

  test("when a task prefers to avoid a node, that node is chosen only if no other node is eligible", () => {
    const world = threeNodes();
    expect(reason(tryPlace(world, template(), { nodesToAvoid: new Set([asId<"node">("n1")]) }))).toBe("placed on n2");
    for (const id of ["n2", "n3"]) world.lose(asId(id));
    expect(reason(tryPlace(world, template(), { nodesToAvoid: new Set([asId<"node">("n1")]) }))).toBe("placed on n1");
  });

  test("no node gets more tasks of a service than its maximum per node", () => {
    const world = threeNodes();
    world.deploy("web", { kind: "replicated", replicas: 5 }, placing({ maxPerNode: 1 }));
    world.run(3_000);
    expect(world.running("web").length).toBe(3);
    expect(world.live("web").find((task) => task.nodeId === undefined)?.waitReason).toBe(
      "3 nodes have their maximum of 1 of the service",
    );
    expect(world.plan()).toEqual([]);
  });
});

describe("addresses", () => {
  test("successive tasks get different addresses instead of reusing a freed address immediately", () => {
    const world = new WorldModel();
    world.node("n1");
    const seen = new Set<string>();
    for (let version = 1; version <= 200; version++) {
      world.deploy("web", { kind: "replicated", replicas: 1 }, template({ image: `web:v${version}` }), {
        monitorMs: 0,
      });
      world.run(4_000);
      for (const task of world.running("web")) seen.add(task.address ?? "");
    }
    // The five tasks in the history keep their addresses. The addresses of pruned tasks are reused.
    expect(seen.size).toBeGreaterThan(5);
    expect(world.running("web").length).toBe(1);
    expect(world.plan()).toEqual([]);
  });

  test("an IP address that a new task has reused counts as taken, even though the earlier task with that address has ended", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template());
    world.run(2_000);
    const [task] = world.running("web");
    if (task === undefined) expect.fail("no task");
    const ended = { ...task, id: asId<"task">("zz"), desired: "shutdown" as const };
    world.state.task.set(ended.id, ended);
    world.status(ended.id, { state: "shutdown" });
    const placed = tryPlace(world, template());
    expect("placed" in placed ? placed.placed.address : "").not.toBe(task.address);
  });
});

describe("volumes", () => {
  test("replicas that share a volume are placed on the same node from the start", () => {
    const world = threeNodes();
    world.volume("data");
    world.deploy("store", { kind: "replicated", replicas: 3 }, template({ volume: "data" }));
    world.run(3_000);
    expect(new Set(world.running("store").map((task) => task.nodeId)).size).toBe(1);
    expect(listsOf(world.state.volumePin.get("data"))?.nodeIds.length).toBe(1);
    expect(world.plan()).toEqual([]);
  });

  test("the volume of a global service is recorded as having data on each node that runs the service", () => {
    const world = threeNodes();
    world.volume("data");
    world.deploy("agent", { kind: "global" }, template({ volume: "data" }));
    world.run(3_000);
    expect(world.running("agent").length).toBe(3);
    expect([...(listsOf(world.state.volumePin.get("data"))?.nodeIds ?? [])].sort()).toEqual(["n1", "n2", "n3"]);
    expect(world.plan()).toEqual([]);
  });
});
