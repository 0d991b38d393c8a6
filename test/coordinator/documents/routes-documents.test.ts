// Tests incremental updates of the routes: they equal a full rebuild, and unchanged sections are reused.

import { describe, expect, test } from "vitest";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import { asId } from "#core/base/ids.ts";
import type { Change } from "#core/model/records.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { createHasher } from "#system/hasher.ts";
import { diffStates } from "#test/fakes/difference.ts";
import { networkOf } from "#test/fakes/stacks.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const hasher = createHasher();

describe("incremental updates of the routes", () => {
  test("an incrementally updated network configuration equals a full rebuild after deploys and after nodes are lost, removed or return", () => {
    const world = new WorldModel();
    const documents = new RoutesBuilder(hasher, world.state, (encrypted) => encrypted);
    let before = copyState(world.state);
    const check = (): void => {
      documents.trackChanges(diffStates(before, world.state), world.state);
      before = copyState(world.state);
      const fresh = new RoutesBuilder(hasher, world.state, (encrypted) => encrypted);
      expect(documents.sections(world.state)).toEqual(fresh.sections(world.state));
    };
    const nodes = ["n1", "n2", "n3"].map((name) => world.node(name));
    check();
    world.deploy("web", { kind: "replicated", replicas: 4 }, template());
    world.run(3_000, check);
    world.state.network.set("a", { ...networkOf("shop", "a"), id: asId("a"), index: 1, createdAtMs: 0 });
    world.deploy("api", { kind: "global" }, template({ image: "api", networks: [{ network: "a", aliases: [] }] }));
    world.deploy("web", { kind: "replicated", replicas: 3 }, template({ image: "web:v2" }));
    world.run(5_000, check);
    world.lose(nodes[0] ?? asId(""));
    world.run(3_000, check);
    world.reconnect(nodes[0] ?? asId(""));
    world.run(3_000, check);
    world.state.network.delete("a");
    world.state.service.delete("api");
    world.run(5_000, check);
    world.state.node.delete("n2");
    world.run(5_000, check);
    expect(Object.keys(documents.sections(world.state)).sort()).toEqual(["mesh", "service/web"]);
  });

  test("the network configuration keeps its version after an unrelated change, and a relevant change rebuilds only the affected section", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template());
    world.deploy("api", { kind: "replicated", replicas: 1 }, template());
    world.run(3_000);
    const documents = new RoutesBuilder(hasher, world.state, (encrypted) => encrypted);
    const first = documents.sections(world.state);
    const [task] = world.tasks("web");
    const known = world.state.taskStatus.get(task?.id ?? "");
    if (known === undefined) expect.fail("it does not run");
    const tell = (changes: Partial<typeof known>): void => {
      const change: Change = { op: "put", kind: "taskStatus", record: { ...known, ...changes } };
      applyChanges(world.state, [change]);
      documents.trackChanges([change], world.state);
    };
    tell({ reason: "something that routes do not tell" });
    expect(documents.sections(world.state)).toBe(first);
    tell({ healthy: false });
    const second = documents.sections(world.state);
    expect(second["service/api"]).toBe(first["service/api"]);
    expect(second["service/web"]).not.toEqual(first["service/web"]);
  });
});
