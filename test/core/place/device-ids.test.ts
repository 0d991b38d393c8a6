// Tests generic resources that a node lists by ID. Each task holds some of the IDs, and no two tasks on a node hold the
// same one. Each test ends by checking that planning again changes nothing.

import { afterEach, describe, expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { Node, Task } from "#core/model/records.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

let world: WorldModel;
afterEach(() => expect(world.plan(), "planning again changes nothing").toEqual([]));

function setGenericResources(id: NodeId, generic: NonNullable<Node["generic"]>): void {
  const node = world.state.node.get(id);
  if (node !== undefined) world.state.node.set(id, { ...node, generic });
}

function reservingGpus(gpu: number, image = "web:v1"): ReturnType<typeof template> {
  const base = template({ image });
  const reservations = { ...base.resources.reservations, generic: { gpu } };
  return { ...base, resources: { ...base.resources, reservations } };
}

function idsOf(tasks: readonly Task[]): readonly string[] {
  return tasks.flatMap((task) => task.generic?.["gpu"] ?? []).toSorted();
}

function startService(generic: NonNullable<Node["generic"]>, replicas: number, gpu = 1): void {
  world = new WorldModel();
  setGenericResources(world.node("n1"), generic);
  world.deploy("ml", { kind: "replicated", replicas }, reservingGpus(gpu));
  world.run(12_000);
}

describe("IDs of generic resources", () => {
  test("each generic resource ID, such as a GPU's, is assigned to only one task, and a task waits if too few IDs are free", () => {
    startService({ gpu: ["a", "b", "c"] }, 2, 2);
    expect(idsOf(world.running("ml"))).toEqual(["a", "b"]);
    expect(world.live("ml").find((task) => task.nodeId === undefined)?.waitReason).toBe("1 node lacks 2 gpu");
  });

  test("a task keeps its generic resource IDs until it has stopped, even during an update", () => {
    startService({ gpu: ["a", "b"] }, 2);
    world.deploy("ml", { kind: "replicated", replicas: 2 }, reservingGpus(1, "web:v2"));
    for (let at = 0; at < 80; at++) {
      world.run(500);
      const up = world.tasks("ml").filter((task) => world.state.taskStatus.get(task.id)?.state === "running");
      expect(new Set(idsOf(up)).size).toBe(idsOf(up).length);
    }
    expect(world.running("ml").map((task) => task.specVersion)).toEqual([2, 2]);
    expect(idsOf(world.running("ml"))).toEqual(["a", "b"]);
  });

  test("when a user removes a generic resource ID from a node, the task that uses the ID keeps it and no other task gets it", () => {
    startService({ gpu: ["a", "b"] }, 1);
    setGenericResources(asId("n1"), { gpu: ["b", "c"] });
    world.scale("ml", 2);
    world.run(3_000);
    expect(idsOf(world.running("ml"))).toEqual(["a", "b"]);
  });

  test("generic resource IDs are set in the container's environment, and device paths and CDI names are passed as devices", () => {
    startService({ gpu: ["nvidia.com/gpu=0", "/dev/dri/renderD128", "GPU-7"] }, 1, 3);
    const [task] = world.running("ml");
    if (task === undefined) return expect.fail("nothing runs");
    const { env, runtime } = taskAssignment(world.state, task).container;
    expect(env).toEqual({ DOCKER_RESOURCE_GPU: "nvidia.com/gpu=0,/dev/dri/renderD128,GPU-7" });
    expect(runtime.devices).toEqual([
      { source: "/dev/dri/renderD128", target: "/dev/dri/renderD128", permissions: "rwm" },
    ]);
    expect(runtime.deviceRequests).toEqual([
      { driver: "cdi", ids: ["nvidia.com/gpu=0"], capabilities: [], options: {} },
    ]);
  });

  test("a task gets no generic resource IDs when its node declares only the amount of that resource", () => {
    startService({ gpu: 2 }, 2);
    expect(idsOf(world.running("ml"))).toEqual([]);
    const [task] = world.running("ml");
    if (task === undefined) return expect.fail("nothing runs");
    expect(taskAssignment(world.state, task).container.env).toEqual({ DOCKER_RESOURCE_GPU: "1" });
  });
});
