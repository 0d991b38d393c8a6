// Tests how long a change waits for the nodes to serve its HTTP routes, and what it says about those that do not.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { RoutePropagation } from "#api/views/services/route-propagation.ts";
import { checkRoutesServed } from "#cli/operations/wait/wait-errors.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import { asId } from "#core/base/ids.ts";
import type { AppliedGenerations } from "#core/model/world.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ROUTE = { host: "shop.test", path: "/", port: 80, tls: "auto", sticky: false } as const;
const BEHIND = { routesApplied: 8 };
const PORT_TAKEN = { hasIngressFailed: true };

/** The only task runs on n1. */
function cluster(ingress = [ROUTE]): WorldModel {
  const model = new WorldModel();
  model.node("n1");
  model.deploy("web", { kind: "replicated", replicas: 1 }, template());
  model.run(12_000);
  model.node("n2");
  for (const [id, version] of model.state.serviceVersion)
    model.state.serviceVersion.set(id, { ...version, spec: { ...version.spec, ingress } });
  return model;
}

function viewAfter(waitedMs: number, nodes: readonly Partial<AppliedGenerations>[], model = cluster()): ProgressView {
  const appliedGenerations = new Map(
    nodes.map((node, at) => [asId<"node">(`n${at + 1}`), { assignmentsApplied: 0, routesApplied: 9, ...node }]),
  );
  const world = { ...model.world(), appliedGenerations };
  const propagation = new RoutePropagation();
  const [, view] = [0, waitedMs].flatMap((nowMs) =>
    propagation.apply({ world, revision: 9, nowMs }, [progressView(world, "web", false)]),
  );
  return view ?? expect.fail("no view");
}

test("a service with a route waits for a slow node without a limit, and names it", () => {
  expect(viewAfter(3_600_000, [{}, BEHIND])).toMatchObject({
    done: false,
    message: "every task is healthy; waiting for n2 to apply the new routes",
  });
});

test("a service with a route does not wait for a lost node", () => {
  const model = cluster();
  model.lose(asId("n2"));
  expect(viewAfter(0, [{}, BEHIND], model)).toMatchObject({ done: true, ok: true });
});

test.each([
  { conditions: { engine: { reason: "down", sinceMs: 0 } } },
  { meshCheck: { hasSetupFailed: true, unreachablePeers: [] } },
])("a broken node delays a route by 10 s at most, unless no other node serves it (%j)", (fault) => {
  const model = cluster();
  model.state.nodeStatus.set("n2", { ...(model.state.nodeStatus.get("n2") ?? expect.fail("no node")), ...fault });
  expect(viewAfter(10_000, [{}, BEHIND], model)).toMatchObject({ done: true, ok: true });
  expect(viewAfter(60_000, [PORT_TAKEN, BEHIND], model).done).toBe(false);
});

test.each([PORT_TAKEN, { servicesWithRejectedRoutes: ["web"] }])(
  "a deployment names a node that cannot serve its routes, and fails only if none can (%j)",
  (fault) => {
    const partly = viewAfter(0, [{}, fault]);
    expect(partly).toMatchObject({ done: true, message: expect.stringContaining("of n2 does not serve") });
    expect(() => checkRoutesServed([partly])).not.toThrow();
    expect(viewAfter(5_000, [fault, fault]).done).toBe(false);
    expect(() => checkRoutesServed([viewAfter(15_000, [fault, fault])])).toThrow("no node serves the routes of web");
  },
);

test("a node that is kept out of the ingress is not named, and does not count as serving", () => {
  const model = cluster();
  const keepOut = (id: string): unknown =>
    model.state.node.set(id, {
      ...(model.state.node.get(id) ?? expect.fail("no node")),
      labels: { "davit.ingress": "off" },
    });
  keepOut("n2");
  expect(viewAfter(0, [{}, {}], model)).toMatchObject({ done: true, message: "every task is healthy" });
  expect(viewAfter(15_000, [PORT_TAKEN, {}], model).isUnserved).toBe(true);
  keepOut("n1");
  expect(viewAfter(15_000, [{}, {}], model).isUnserved).toBe(true);
});

test("a service without a route does not depend on the ingress", () => {
  const view = viewAfter(0, [PORT_TAKEN, PORT_TAKEN], cluster([]));
  expect(view).toMatchObject({ done: true, message: "every task is healthy" });
});
