// Tests what the loss of a node means for the result of a service's change.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { changeResultOf } from "#core/facts/stacks/change-result.ts";
import type { ServiceMode } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

function cluster(mode: ServiceMode) {
  const world = new WorldModel();
  const nodes = [world.node("n1"), world.node("n2")] as const;
  const deploy = (image: string) => world.deploy("web", mode, template({ image }), { order: "start-first" });
  deploy("web:v1");
  world.run(30_000);
  return { world, nodes, deploy, result: () => changeResultOf(world.state, { id: asId("web"), version: 2 }) };
}

describe("the result of a change", () => {
  test("does not become a success by the loss of the node that still runs an old task", () => {
    const { world, deploy, result } = cluster({ kind: "replicated", replicas: 1 });
    const report = (version: number, status: Parameters<WorldModel["status"]>[1]) => {
      const task = world.tasks("web").findLast(({ specVersion }) => specVersion === version);
      world.status(task?.id ?? expect.fail(`no task of ${version}`), status);
      world.planUntilIdle();
    };
    const old = world.live("web")[0] ?? expect.fail("no task");
    world.routesGeneration = 1;
    deploy("web:v2");
    const version = [...world.state.serviceVersion.values()].at(-1) ?? expect.fail("no version");
    // The rollout to a version that has worked before ends without a monitor period, as a rollback does.
    world.state.serviceVersion.set(version.id, { ...version, stable: true });
    world.planUntilIdle();
    report(2, { state: "running", startedAtMs: 1, healthy: true });
    report(2, { state: "failed", exitCode: 1, healthy: false });
    expect(world.state.task.get(old.id)?.deregistration).toBeUndefined();
    expect(result()).toBe("running");
    for (const { nodeId } of world.live("web")) world.lose(nodeId ?? expect.fail("no node"));
    expect(result()).toBe("running");
  });

  test.each<ServiceMode>([{ kind: "replicated", replicas: 2 }, { kind: "global" }])(
    "of a $kind service is a success while a node that was lost before stays away",
    (mode) => {
      const { world, nodes, deploy, result } = cluster(mode);
      world.lose(nodes[1]);
      world.run(30_000);
      deploy("web:v2");
      world.run(120_000);
      expect(result()).toBe("succeeded");
    },
  );

  test.each([0, 500, 2_000, 6_000])("is a success if a node is lost %i ms into the update", (afterMs) => {
    const { world, nodes, deploy, result } = cluster({ kind: "replicated", replicas: 4 });
    deploy("web:v2");
    world.run(afterMs);
    world.lose(nodes[1]);
    world.run(120_000);
    expect(result()).toBe("succeeded");
  });
});
