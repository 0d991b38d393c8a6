// Tests the commands on services, nodes, volumes, tokens and registries: their changes, their validation, and the
// lookup of records.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { deepEqual } from "#core/base/canonical.ts";
import { asId } from "#core/base/ids.ts";
import { parseRegistryHost } from "#core/commands/access/registries.ts";
import { createToken, revokeToken } from "#core/commands/access/tokens.ts";
import { type Command, withAudit } from "#core/commands/base/command.ts";
import { findByNameOrId, resolveTask } from "#core/commands/base/resolve.ts";
import { removeNode, updateNode } from "#core/commands/nodes/nodes.ts";
import { restartService, rollbackService, scaleService, updateService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { removeVolume } from "#core/commands/volumes/volumes.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { initialState, WorldModel } from "#test/fakes/world-model.ts";

function run<Result>(state: MutableState, command: Command<Result>, nowMs = 1_000) {
  const outcome = command(state, commandContext(nowMs));
  applyChanges(state, outcome.changes);
  return outcome;
}

function withCode(code: string): Error {
  return expect.objectContaining({ code }) as Error;
}

describe("record lookup", () => {
  const records = [
    { id: "abcd1", name: "web" },
    { id: "abcd2", name: "api" },
    { id: "efgh1", name: "abcd1" },
  ];
  test("a record is looked up by full ID first, then by name, then by ID prefix", () => {
    expect(findByNameOrId("service", records, "abcd2").name).toBe("api");
    expect(findByNameOrId("service", records, "web").id).toBe("abcd1");
    expect(findByNameOrId("service", records, "efgh").id).toBe("efgh1");
  });
  test("looking up a short Compose name or a mistyped name suggests the full name", () => {
    const stacks = [
      { id: "1", name: "shop_db" },
      { id: "2", name: "shop_night" },
    ];
    expect(() => findByNameOrId("service", stacks, "db")).toThrow("there is no service 'db'; did you mean shop_db?");
    expect(() => findByNameOrId("job", stacks, "shop_nigth")).toThrow("did you mean shop_night?");
    expect(() => findByNameOrId("job", stacks, "nosuch")).toThrow(/^there is no job 'nosuch'$/);
  });
  test("an ID prefix of three characters is too short, and a prefix that matches two records is ambiguous", () => {
    expect(() => findByNameOrId("service", records, "efg")).toThrow(withCode("not_found"));
    expect(() => findByNameOrId("service", records, "abcd")).toThrow(withCode("ambiguous"));
  });
  test("a task name such as web.1 resolves to that replica's task whose desired state is running", () => {
    const model = new WorldModel();
    model.node("n1");
    run(model.state, deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })])));
    model.run(2_000);
    run(model.state, updateService({ ref: "shop_web", patch: { image: "web:v2" } }), model.nowMs);
    model.run(20_000);
    expect(model.state.task.size).toBe(2);
    expect(resolveTask(model.state, "shop_web.1")).toMatchObject({ desired: "running", specVersion: 2 });
  });
});

describe("record index", () => {
  test("a record's index increases by one with each change, stays the same otherwise, and is checked when the record is written", async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 0, max: 4 }), { minLength: 1, maxLength: 10 }), (counts) => {
        const state = initialState();
        run(state, deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 0 })])));
        let [index, replicas] = [1, 0];
        for (const count of counts) {
          const { preconditions, result } = run(
            state,
            scaleService({ ref: "shop_web", replicas: count, ifMatch: index }),
          );
          const isChange = count !== replicas;
          expect(preconditions.map((guard) => guard.index)).toEqual(isChange ? [index] : []);
          index += isChange ? 1 : 0;
          replicas = count;
          expect(result.index).toBe(index);
        }
      }),
    );
  });
  test("every command that accepts ifMatch fails with out_of_sequence when given an outdated record index", () => {
    const model = new WorldModel();
    model.node("n1");
    run(model.state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    const [ref, ifMatch] = ["shop_web", 7];
    const commands: readonly Command<unknown>[] = [
      scaleService({ ref, ifMatch, replicas: 9 }),
      updateService({ ref, ifMatch, patch: { force: true } }),
      rollbackService({ ref, ifMatch }),
      updateNode({ ref: "n1", ifMatch, patch: { name: "n2" } }),
    ];
    for (const command of commands) expect(() => run(model.state, command)).toThrow(withCode("out_of_sequence"));
  });
});

describe("services", () => {
  test("rolling a service back twice returns it to the newer version", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    run(state, updateService({ ref: "shop_web", patch: { image: "web:v2" } }));
    run(state, rollbackService({ ref: "shop_web" }));
    expect(run(state, rollbackService({ ref: "shop_web" })).result).toMatchObject({
      version: 2,
      previousVersion: 1,
      isRollback: true,
    });
    expect(() => run(state, rollbackService({ ref: "shop_web", targetVersion: 2 }))).toThrow(withCode("conflict"));
  });
  test("after a manual rollback or a restart, a service is no longer marked as automatically rolled back", () => {
    for (const command of [
      rollbackService({ ref: "shop_web", targetVersion: 1 }),
      restartService({ ref: "shop_web" }),
    ]) {
      const state = initialState();
      run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
      run(state, updateService({ ref: "shop_web", patch: { image: "web:v2" } }));
      const service = [...state.service.values()][0] ?? expect.fail("there is no service");
      state.service.set(service.id, { ...service, isRollback: true, isAutoRollback: true });
      expect(run(state, command).result).not.toHaveProperty("isAutoRollback");
    }
  });
  test("an update after a rollback gets a version number that was never used", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    run(state, updateService({ ref: "shop_web", patch: { image: "web:v2" } }));
    run(state, rollbackService({ ref: "shop_web" }));
    expect(run(state, updateService({ ref: "shop_web", patch: { image: "web:v3" } })).result).toMatchObject({
      version: 3,
      previousVersion: 1,
      isRollback: false,
    });
  });
  test("the number of replicas cannot be set on a global service", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "api", { mode: { kind: "global" } })])));
    expect(() => run(state, scaleService({ ref: "shop_api", replicas: 2 }))).toThrow(withCode("conflict"));
    expect(() => run(state, updateService({ ref: "shop_api", patch: { replicas: 2 } }))).toThrow(withCode("conflict"));
  });
  test("an update that would make a service invalid is rejected", () => {
    const state = initialState();
    run(state, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    expect(() => run(state, updateService({ ref: "shop_web", patch: { update: { maxFailureRatio: 2 } } }))).toThrow(
      withCode("invalid_input"),
    );
  });
});

describe("nodes and volumes", () => {
  test("a node update rejects duplicate names and addresses, and invalid names and labels", () => {
    const model = new WorldModel();
    model.node("n1");
    model.node("n2");
    expect(() => run(model.state, updateNode({ ref: "n2", patch: { name: "n1" } }))).toThrow(
      withCode("already_exists"),
    );
    expect(() =>
      run(model.state, updateNode({ ref: "n2", patch: { address: { host: "10.0.0.11", port: 22 } } })),
    ).toThrow(withCode("already_exists"));
    expect(() => run(model.state, updateNode({ ref: "n2", patch: { name: "bad name" } }))).toThrow(
      withCode("invalid_input"),
    );
    expect(() => run(model.state, updateNode({ ref: "n2", patch: { labels: { "bad key!": "1" } } }))).toThrow(
      withCode("invalid_input"),
    );
  });
  test("removing a node also deletes its status, and volumes that have no data on that node are no longer bound to it", () => {
    const model = new WorldModel();
    const id = model.node("n1");
    model.volume("data");
    model.state.volumePin.set("data", pinFrom({ id: asId("data"), nodeIds: [id] }));
    run(model.state, removeNode(id));
    expect([model.state.node.size, model.state.nodeStatus.size, model.state.volumePin.size]).toEqual([0, 0, 0]);
  });
  test("a volume can be removed only when no service mounts it and no task uses it", () => {
    const model = new WorldModel();
    model.node("n1");
    run(model.state, deployStack(stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "data" })])));
    model.run(2_000);
    expect(() => run(model.state, removeVolume("data"))).toThrow(withCode("in_use"));
    run(model.state, deployStack({ ...stackOf("shop", []), volumes: [] }));
    expect(() => run(model.state, removeVolume("data"))).toThrow("a task that is stopping still uses it");
    model.run(20_000);
    run(model.state, removeVolume("data"));
    expect([model.state.volume.size, model.state.volumePin.size]).toEqual([0, 0]);
  });
});

describe("tokens and registries", () => {
  test("tokens have unique names and a limited lifetime, and an expired token is deleted after a month", () => {
    const state = initialState();
    run(state, createToken({ name: "ci", role: "viewer", expiresInSeconds: 60 }));
    expect(() => run(state, createToken({ name: "ci", role: "viewer" }))).toThrow(withCode("already_exists"));
    expect(() => run(state, createToken({ name: "x", role: "viewer", expiresInSeconds: 1e12 }))).toThrow(
      withCode("invalid_input"),
    );
    expect(() => run(state, createToken({ name: "x", role: "viewer", stack: "shop" }))).toThrow(
      withCode("invalid_input"),
    );
    const afterMonthMs = 32 * 86_400_000;
    run(state, createToken({ name: "ci", role: "viewer" }), afterMonthMs);
    expect(state.userToken.size).toBe(1);
    expect(run(state, revokeToken("ci"), afterMonthMs).result.revokedAtMs).toBe(afterMonthMs);
    expect(run(state, revokeToken("ci"), afterMonthMs).changes).toEqual([]);
  });
  test("registry hosts are normalised to the form used in image names", () => {
    expect(
      ["https://index.docker.io/v1/", "Docker.io", "10.0.0.1:5000", "ghcr.io/owner"].map(parseRegistryHost),
    ).toEqual(["docker.io", "docker.io", "10.0.0.1:5000", "ghcr.io"]);
    expect(() => parseRegistryHost("not a host")).toThrow(withCode("invalid_input"));
  });
});

describe("audit trail", () => {
  test("the audit trail gets one entry for a command that changes something, and none for a command that does not", () => {
    const state = initialState();
    const command = withAudit("ann", "stack.deploy", deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    expect(run(state, command).audit).toEqual([
      {
        actor: "ann",
        action: "stack.deploy",
        subject: "shop_web",
        outcome: "ok",
        message: "service shop_web created: web:v1, 2 replicas",
      },
    ]);
    expect(run(state, command).audit).toEqual([]);
  });
});

describe("deep equality", () => {
  test("deep equality ignores the order of keys and treats an undefined value as an absent key", () => {
    expect(deepEqual({ a: 1, b: [{ c: undefined }] }, { b: [{}], a: 1 })).toBe(true);
    expect([deepEqual([1, 2], [2, 1]), deepEqual({ a: null }, {}), deepEqual([], {}), deepEqual(0, false)]).toEqual([
      false,
      false,
      false,
      false,
    ]);
  });
});
