// Tests that a restore of the coordinator gives no stack the networks, routes, ports or DNS names of another.

import { expect, test } from "vitest";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import { dismissRestoreWarnings } from "#core/commands/cluster/restore.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { confine } from "#core/confinement/confine.ts";
import { itemsMissingAfterRestore } from "#core/facts/cluster/missing-items.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import type { NetworkSpec, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { networkOf, serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { apply, clusterOf as modelOf, publishing, restore, runningIds } from "./restored-world.ts";

function withConfinedShop() {
  const world = modelOf(2);
  world.state.userToken.set("ci", { id: "ci", stack: "shop", role: "deployer", confined: true } as never);
  const grants = ["network=common", "network=blog_default", "volume=common", "host=*.apps.test"];
  setList(world.state, "stackGrants", [{ stack: "shop", grants }]);
  return world;
}

const asToken = (stack: StackSpec) => confine({ token: "ci", pattern: "shop" }, deployStack(stack));
const alone = (spec: ServiceSpec) => stackOf(spec.stack ?? "", [spec]);

function onNetwork(stack: string, name: string, settings: Partial<NetworkSpec> = {}, service = "web", replicas = 1) {
  const spec = serviceOf(stack, service, { replicas, template: { networks: [{ network: name, aliases: [] }] } });
  return stackOf(stack, [spec], [{ ...networkOf(stack, ""), name, ...settings }]);
}

function routed(stack: string, path = "/", replicas = 1): ServiceSpec {
  return { ...serviceOf(stack, "web", { replicas }), ingress: [{ host: "a.apps.test", path, port: 80, tls: "off" }] };
}

function specsOf({ state }: WorldModel, stack: string) {
  return [...state.service.values()].filter((one) => one.stack === stack).map((one) => specOf(state, one));
}

test.each(["blog_default", "common"])(
  "a stack that has only joined the network %s does not own it after a restore",
  (name) => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    // Only the task of shop shows the network.
    apply(now, deployStack(onNetwork("blog", name, {}, "web", 0)));
    apply(now, asToken(onNetwork("shop", name, { external: true })));
    const { world } = restore(now, backup);
    expect(() => apply(world, asToken(onNetwork("shop", name, { internal: true })))).toThrow("taken outside the stack");
    apply(world, asToken(onNetwork("shop", name, { external: true })));
    apply(world, deployStack(onNetwork("blog", name)));
    expect([...world.state.network.values()]).toMatchObject([{ name, stack: "blog", external: false }]);
  },
);

test("a token keeps its own network in a restore, although another stack has joined it", () => {
  const now = withConfinedShop();
  const backup = copyState(now.state);
  apply(now, asToken(onNetwork("shop", "shop_default", {}, "web", 0)));
  apply(now, deployStack(onNetwork("blog", "shop_default", { external: true })));
  const { world } = restore(now, backup);
  apply(world, asToken(onNetwork("shop", "shop_default")));
  expect([...world.state.network.values()]).toMatchObject([{ stack: "shop" }]);
});

test("a token cannot redefine an external network or volume that it was the first to name", () => {
  const withVolume = (external: boolean) => ({
    ...alone(serviceOf("shop", "db", { volume: "common", replicas: 1 })),
    volumes: [{ ...volumeOf("shop", "common"), external }],
  });
  for (const stackWith of [withVolume, (external: boolean) => onNetwork("shop", "common", { external })]) {
    const world = withConfinedShop();
    apply(world, asToken(stackWith(true)));
    expect(() => apply(world, asToken(stackWith(false)))).toThrow("taken outside the stack");
  }
});

test.each([
  ["/", "ingress", 1],
  ["/cart", "ingress", 0],
  ["/", "host", 1],
] as const)(
  "a removed service is restored without its route %s and its %s port, which another has taken",
  (path, mode, replicas) => {
    const now = withConfinedShop();
    apply(now, deployStack(alone(publishing(routed("shop", path), 8000, 8000, mode))));
    const backup = copyState(now.state);
    apply(now, removeStack({ name: "shop", volumes: false }));
    const blog = alone(publishing(routed("blog", "/", replicas), 8000, 8000, mode));
    apply(now, deployStack(blog));
    const { world, notes } = restore(now, backup);
    expect(specsOf(world, "shop").map(({ ingress, template }) => [ingress, template.ports])).toEqual([[undefined, []]]);
    expect(notes.join()).toContain("shop_web is restored without port 8000/tcp, which collides with blog_web");
    expect(notes.join()).toContain("shop_web is restored without the route a.apps.test/");
    apply(world, deployStack(blog));
    expect(runningIds(world)).toEqual(expect.arrayContaining([...runningIds(now)]));
  },
);

test("a running service that has given its route to another keeps its tasks in a restore", () => {
  const now = modelOf(2);
  apply(now, deployStack(alone(routed("shop"))));
  const backup = copyState(now.state);
  apply(now, deployStack(alone(serviceOf("shop", "web", { replicas: 1 }))));
  apply(now, deployStack(alone(routed("blog"))));
  const { world } = restore(now, backup);
  world.run(60_000);
  expect([specsOf(world, "shop").map(({ ingress }) => ingress), runningIds(world)]).toEqual([
    [undefined],
    runningIds(now),
  ]);
});

test("a restore leaves a shared host name, and a stopped service's host-mode port, as they are", () => {
  const now = modelOf(2);
  for (const spec of [routed("shop", "/cart", 0), routed("blog")])
    apply(now, deployStack(alone(publishing(spec, 8000, 8000, "host"))));
  expect(specsOf(restore(now, copyState(now.state)).world, "shop")).toEqual(specsOf(now, "shop"));
});

test("the DNS name of a missing service leads to no other stack, until the warnings are dismissed", () => {
  const now = withConfinedShop();
  apply(now, asToken(onNetwork("shop", "common", { external: true }, "cache")));
  const backup = copyState(now.state);
  apply(now, deployStack(onNetwork("blog", "common", { external: true }, "cache", 0)));
  const first = restore(now, backup).world;
  const { state, nowMs } = restore(first, copyState(first.state)).world;
  expect(itemsMissingAfterRestore(state)).toMatchObject([{ name: "blog_cache" }]);
  const builder = new RoutesBuilder({ hash: (text: string) => text } as never, state, (text) => text);
  const resolve = () => {
    const sections = Object.values(builder.sections(state)).map(({ content }) => content);
    const mesh = sections.find((one) => one.kind === "mesh");
    const view = { mesh, node: mesh?.nodes[0], services: sections.filter((one) => one.kind === "service") };
    return new Zone(view as never, (items) => items).answer({ kind: "host", cacheScope: "" }, "cache", "A");
  };
  expect(resolve()).toMatchObject({ kind: "found", records: [] });
  const { changes } = dismissRestoreWarnings()(state, commandContext(nowMs, "dismiss"));
  applyChanges(state, changes);
  builder.trackChanges(changes, state);
  expect(resolve()).toMatchObject({ records: [{ type: "A" }] });
});

test("a token cannot take the host name of a dashboard that the backup lacks", () => {
  const now = withConfinedShop();
  const backup = copyState(now.state);
  now.state.cluster.set("cluster", { ...clusterOf(now.state), dashboard: { host: "a.apps.test", tls: "auto" } });
  expect(() => apply(restore(now, backup).world, asToken(alone(routed("shop"))))).toThrow(
    "also used outside the stack",
  );
});

test("a restore names a stack whose confined token the backup lacks", () => {
  const now = withConfinedShop();
  apply(now, asToken(alone(routed("shop"))));
  const backup = copyState(now.state);
  expect(restore(now, backup).notes.join()).not.toContain("had a confined token");
  backup.userToken.clear();
  expect(restore(now, backup).notes.join()).toContain("shop had a confined token that the backup lacks");
});

test("a confined stack keeps the route and port that it serves, but not one that it has given up, also in a second restore", () => {
  const now = withConfinedShop();
  apply(now, deployStack(alone(publishing(routed("shop"), 8000))));
  const backup = copyState(now.state);
  expect(specsOf(restore(now, backup).world, "shop")).toEqual(specsOf(now, "shop"));
  apply(now, removeStack({ name: "shop", volumes: false }));
  apply(now, deployStack(alone(publishing(routed("blog", "/", 0), 8000))));
  const { world, notes } = restore(restore(now, backup).world, backup);
  expect(specsOf(world, "shop").map(({ ingress, template }) => [ingress, template.ports])).toEqual([[undefined, []]]);
  expect(notes.join()).toContain("without port 8000/tcp, which its confined stack had given up");
});
