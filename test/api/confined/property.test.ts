// Tests confinement with random requests. Each run starts with one of the histories that make a name dangerous, and
// random-run.ts checks every request. PROPERTY_SEED chooses other requests.

import { expect, test } from "vitest";
import { specOf } from "#core/facts/services/current-version.ts";
import { copyState } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";
import { serve } from "../serving.ts";
import { type Caller, type Contested, RandomRun, serviceOf, type Stack } from "./random-run.ts";
import { stack as stackWith } from "./set-up.ts";

type Action = (run: RandomRun, caller: Caller, stack: Stack) => unknown;

const STEPS = 10;
const BIND_MOUNTS = stackWith({ volumes: ["/etc:/host:ro"] }).services.flatMap(
  ({ template }) => template.container.mounts,
);

const rollBack: Action = (run, caller, stack) =>
  run.send(caller, stack, "roll back", (client) =>
    client("POST /v1/services/{ref}/rollback", { ...serviceOf(stack), body: {} }),
  );
const remove =
  (volumes: boolean): Action =>
  (run, caller, name) =>
    run.send(caller, name, `remove, volumes: ${volumes}`, (client) =>
      client("DELETE /v1/stacks/{name}", { name, volumes }),
    );

const addBindMount: Action = async (run, caller, stack) => {
  const service = run.state.service.values().find((one) => one.stack === stack);
  if (service === undefined) return;
  const { template, ...rest } = specOf(run.state, service);
  const container = { ...template.container, mounts: [...template.container.mounts, ...BIND_MOUNTS] };
  const body = { spec: { ...rest, template: { ...template, container } } };
  await run.send(caller, stack, "add a bind mount", (client) =>
    client("PUT /v1/services/{ref}", { ...serviceOf(stack), body }),
  );
};

/** Gives the object an owner or a value, without a deployment. */
const write: Action = (run, caller, stack) => {
  const { kind, name } = run.object;
  if (kind === "volume") return run.deploy(caller, stack, "declares");
  const replace = run.state.secret.size > 0;
  return run.send(caller, stack, "write", (client) =>
    kind === "secret"
      ? client("PUT /v1/secrets/{name}", { name, body: { data: run.newValue(), replace } })
      : client("POST /v1/networks", { body: { name, stack } }),
  );
};

const removeObject: Action = (run, caller, stack) => {
  const { kind, name } = run.object;
  return run.send(caller, stack, "remove the object", (client) => {
    if (kind === "secret") return client("DELETE /v1/secrets/{name}", { name });
    return kind === "volume"
      ? client("DELETE /v1/volumes/{ref}", { ref: name })
      : client("DELETE /v1/networks/{ref}", { ref: name });
  });
};

const read = (run: RandomRun, token: "shop" | "shop_a"): Promise<boolean> =>
  run.send(token, token, "read", (client) =>
    Promise.all([
      client("GET /v1/status"),
      client("GET /v1/services"),
      client("GET /v1/tasks"),
      client("GET /v1/volumes"),
      client("GET /v1/networks"),
      client("GET /v1/secrets"),
      client("GET /v1/grants"),
      client("GET /v1/nodes"),
      Array.fromAsync(client.events({ past: true })),
    ]),
  );

/** These try to get at the object. They come first in a run, before other actions undo its history. */
const ATTEMPTS: readonly [Action, ...Action[]] = [
  write,
  (run, caller, stack) => run.deploy(caller, stack, "declares"),
  (run, caller, stack) => run.deploy(caller, stack, "refers"),
];
const ACTIONS: readonly [Action, ...Action[]] = [
  ...ATTEMPTS,
  (run, caller, stack) => run.deploy(caller, stack, "none"),
  addBindMount,
  rollBack,
  remove(true),
  remove(false),
  removeObject,
  (run, _caller, stack) => run.grant(stack, true),
  (run, _caller, stack) => run.grant(stack, false),
  (run) => run.settle(),
  (run) => run.backUpOrRestore(),
];

/** `shop` has the grant during each history, and loses it afterwards. */
const HISTORIES: Readonly<Record<string, (run: RandomRun) => Promise<void>>> = {
  "has created": async (run) => {
    expect(await run.deploy("shop", "shop", "declares")).toBe(true);
  },
  "has borrowed": async (run) => {
    await write(run, "admin", "shop_a");
    expect(await run.deploy("shop", "shop", "refers")).toBe(true);
  },
  "has lent": async (run) => {
    await run.deploy("shop", "shop", "declares");
    expect(await run.deploy("admin", "blog", "refers")).toBe(true);
    await removeObject(run, "shop", "shop");
  },
  "has rolled back to": async (run) => {
    for (const use of ["declares", "none"] as const) {
      await run.deploy("shop", "shop", use);
      run.settle();
    }
    expect(await rollBack(run, "shop", "shop")).toBe(true);
  },
  "has removed": async (run) => {
    await run.deploy("shop", "shop", "declares");
    run.settle();
    expect(await remove(false)(run, "shop", "shop")).toBe(true);
    run.settle();
    await removeObject(run, "shop", "shop");
  },
  "has lost in a restore": async (run) => {
    await run.deploy("shop", "shop", "none");
    await run.deploy("admin", "shop_a", "declares");
    run.backUpOrRestore();
    await remove(true)(run, "admin", "shop_a");
    run.settle();
    expect(await run.deploy("shop", "shop", "declares")).toBe(true);
    run.backUpOrRestore();
  },
};

/** `shop_a_it` fits both confined stacks, and `common` fits none. */
const OBJECTS: readonly Contested[] = [
  { kind: "volume", name: "shop_a_it" },
  { kind: "secret", name: "shop_a_it" },
  { kind: "secret", name: "common" },
  { kind: "network", name: "common" },
];

async function play(run: RandomRun, history: (run: RandomRun) => Promise<void>, random: SeededRandom): Promise<void> {
  await run.grant("shop", true);
  await history(run);
  await run.grant("shop", false);
  for (const attempt of ATTEMPTS) await attempt(run, "admin", "blog");
  await addBindMount(run, random.oneOf<Caller>("admin", "shop"), "shop");
  for (let step = 0; step < STEPS; step++) {
    const caller = random.oneOf<Caller>("admin", "admin", "shop", "shop_a");
    const stack =
      caller !== "admin" && random.happens(0.8) ? caller : random.oneOf<Stack>("shop", "shop", "shop_a", "blog");
    await random.oneOf(...ACTIONS)(run, caller, stack);
  }
  expect([await read(run, "shop"), await read(run, "shop_a")]).toEqual([true, true]);
}

test("no confined token reads, changes or reaches anything foreign, whatever an admin and two tokens request", async () => {
  const serving = await serve();
  const { model } = serving.backend;
  const id = model.node("n1");
  const status = model.state.nodeStatus.get(id) ?? expect.fail("no status");
  model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  const empty = copyState(model.state);
  for (const object of OBJECTS)
    for (const [name, history] of Object.entries(HISTORIES)) {
      const random = new SeededRandom(`${process.env["PROPERTY_SEED"] ?? 1} ${object.kind} ${object.name} ${name}`);
      await play(new RandomRun(serving, empty, object), history, random);
    }
});
