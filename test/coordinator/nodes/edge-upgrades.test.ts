// Tests when the coordinator upgrades edge nodes in the background, and when it gives up.

import { expect, test } from "vitest";
import { EdgeUpgradeController } from "#coordinator/nodes/edge-upgrade-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { requestEdgeUpgrade } from "#core/commands/nodes/edge-upgrades.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

/** Each attempt takes ten seconds, and fails with the next of `errors`. */
function cluster(...errors: DavitError[]) {
  const [clock, model, attempts] = [new FakeClock(), new WorldModel(), [] as string[]];
  const context = controllerContext(clock, model);
  const upgrade = async ({ name }: { readonly name: string }): Promise<void> => {
    attempts.push(name);
    await clock.sleep(10_000);
    const error = errors.shift();
    if (error !== undefined) throw error;
  };
  const controller = new EdgeUpgradeController(context, {
    upgrades: { upgrade },
    commandContext: () => commandContext(0),
  });
  controller.start();
  const request = (name: string) =>
    context.queue.commit((state) => requestEdgeUpgrade(asId(name))(state, commandContext(0)));
  return { clock, model, context, controller, attempts, request };
}

test("each site upgrades one node at a time, and an offline node is upgraded when it is back", async () => {
  const { clock, model, context, attempts, request } = cluster();
  for (const name of ["a1", "a2", "b1", "c1", "d1"]) model.edgeNode(name, name.slice(0, 1));
  model.lose(asId("c1"));
  for (const name of ["a1", "a2", "b1", "c1"]) await request(name);
  await clock.advance(1_000);
  expect(attempts).toEqual(["a1", "b1"]);
  await clock.advance(600_000);
  expect(attempts).toEqual(["a1", "b1", "a2"]);
  model.presence.set(asId("c1"), "ready");
  context.notify();
  await clock.advance(600_000);
  expect(attempts).toEqual(["a1", "b1", "a2", "c1"]);
  expect([...model.state.node.values()].filter(({ edge }) => edge?.upgrade)).toEqual([]);
});

test("an upgrade is repeated after a cut, but after a failed start only on request", async () => {
  const errors = [new DavitError("unavailable", "cut"), new DavitError("bootstrap_failed", "it did not start")];
  const { clock, model, attempts, request } = cluster(...errors);
  await request(model.edgeNode("pi1", "shop"));
  await clock.advance(600_000);
  expect([attempts.length, model.state.node.get("pi1")?.edge?.upgrade]).toEqual([2, { error: "it did not start" }]);
  await request("pi1");
  await clock.advance(600_000);
  expect([attempts.length, model.state.node.get("pi1")?.edge?.upgrade]).toEqual([3, undefined]);
});

test("a node of the main site cannot be upgraded in the background", async () => {
  const { model, request } = cluster();
  await expect(request(model.node("n1"))).rejects.toThrow("it is not an edge node");
});

test("an upgrade continues at once after the device has booted, and no longer shows the old error", async () => {
  const errors = Array.from({ length: 7 }, () => new DavitError("unavailable", "no power"));
  const { clock, model, context, controller, attempts, request } = cluster(...errors);
  const id = model.edgeNode("pi1", "shop");
  await request(id);
  await clock.advance(140_000);
  expect([attempts.length, controller.progressOf(id)]).toEqual([7, expect.stringContaining("no power")]);
  model.state.nodeStatus.set(id, { ...(model.state.nodeStatus.get(id) ?? expect.fail("no status")), bootId: "new" });
  context.notify();
  await clock.advance(1_000);
  expect([attempts.length, controller.progressOf(id)]).toEqual([8, "connect to the node"]);
});
