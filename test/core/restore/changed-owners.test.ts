// Tests who gets a network, volume, secret, port or route that was created or changed its owner after the backup.

import { describe, expect, test } from "vitest";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import { putSecret } from "#core/commands/access/secrets.ts";
import { createNetwork } from "#core/commands/network/networks.ts";
import { rollbackService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { confine } from "#core/confinement/confine.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { StackScope } from "#core/grants/stack-scope.ts";
import type { RoutesSection } from "#core/model/network/routes.ts";
import type { NetworkSpec, PortSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { copyState } from "#core/model/world.ts";
import { createHasher } from "#system/hasher.ts";
import { networkOf, serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { template, type WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import { apply, clusterOf as modelOf, lacking, reportsOf, restore, runningIds } from "./restored-world.ts";

const TOKEN = { token: "ci", pattern: "shop" };
const TAKEN = "taken outside the stack";

function withConfinedShop(): WorldModel {
  const world = modelOf(2);
  world.state.userToken.set("ci", { id: "ci", stack: "shop", role: "deployer", confined: true } as never);
  const grants = ["network=edge", "host=*.apps.test", "port=80-8009", "volume=shop_data", "secret=shop_key"];
  setList(world.state, "stackGrants", [{ stack: "shop", grants }]);
  return world;
}

/** Deploys `shop` with its confined token, and other stacks as an admin. */
function deploy(world: WorldModel, ...stacks: readonly StackSpec[]): void {
  for (const spec of stacks) apply(world, spec.name === "shop" ? confine(TOKEN, deployStack(spec)) : deployStack(spec));
}

function onEdge(stack: string, settings: Partial<NetworkSpec> = {}, aliases: readonly string[] = []): StackSpec {
  const service = serviceOf(stack, "web", { template: { networks: [{ network: "edge", aliases }] } });
  return stackOf(stack, [service], [{ ...networkOf(stack, ""), name: "edge", ...settings }]);
}

function serving(stack: string, host: string, path = "/"): StackSpec {
  return stackOf(stack, [{ ...serviceOf(stack, "web"), ingress: [{ host, path, port: 80, tls: "off" }] }]);
}

function publishing(stack: string, from: number, mode: PortSpec["mode"] = "ingress", to = from): StackSpec {
  const ports = [{ published: { from, to }, target: 80, protocol: "tcp", mode }] as const;
  return stackOf(stack, [serviceOf(stack, "web", { template: { ports } })]);
}

function builderOf({ state }: WorldModel): RoutesBuilder {
  return new RoutesBuilder(createHasher(), state, (text) => text);
}

function sectionsOf(world: WorldModel, builder = builderOf(world)): readonly RoutesSection[] {
  return Object.values(builder.sections(world.state)).map(({ content }) => content);
}

describe("owners", () => {
  test("a confined token that is the first to name an external network cannot define it, but an admin's stack can", () => {
    const world = withConfinedShop();
    deploy(world, onEdge("shop", { external: true }), onEdge("blog", { external: true }));
    expect(() => deploy(world, onEdge("shop", { internal: true }))).toThrow(TAKEN);
    expect(() => apply(world, confine(TOKEN, createNetwork({ name: "edge", stack: "shop" })))).toThrow(TAKEN);
    deploy(world, onEdge("blog"), onEdge("shop", { external: true }));
  });

  test.each([
    ["blog", "shop"],
    ["shop", "blog"],
  ])("after a restore, %s keeps its network although a task of %s is reported first", (owner, guest) => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    deploy(now, { ...onEdge(owner), services: [] }, onEdge(guest, { external: true }), onEdge(owner));
    const { world } = restore(now, backup);
    expect(() => deploy(world, onEdge(guest, { internal: true }))).toThrow(/taken outside|belongs to stack/);
    deploy(world, onEdge(owner), onEdge(guest, { external: true }));
    expect(runningIds(world)).toEqual(runningIds(now));
  });

  test("a restore does not return a network to the stack that had it when the backup was made", () => {
    const now = withConfinedShop();
    deploy(now, onEdge("shop", { internal: true }));
    const backup = copyState(now.state);
    apply(now, removeStack({ name: "shop", volumes: false }));
    deploy(now, onEdge("blog"));
    expect([...restore(now, backup).world.state.network.values()]).toMatchObject([{ stack: "blog", internal: false }]);
  });

  test("if the nodes do not know a restored network's owner, an admin's deployment gets it and a token's does not", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    deploy(now, onEdge("shop", { external: true }), onEdge("blog"));
    const asReleased = (one: RoutesSection): RoutesSection =>
      one.kind === "network" ? { kind: "network", name: one.name, internal: one.internal } : one;
    const reports = [...reportsOf(now.state)].map(
      ([id, report]) => [id, { ...report, routes: report.routes.map(asReleased) }] as const,
    );
    const { world } = restore(now, backup, [], new Map(reports));
    expect(() => deploy(world, onEdge("shop"))).toThrow(TAKEN);
    deploy(world, onEdge("blog"));
  });

  test("a restore does not give a confined stack a volume that another stack mounts too", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    const mounting = (stack: string): StackSpec => ({
      ...stackOf(stack, [serviceOf(stack, "web", { volume: "shop_data", replicas: 1 })]),
      volumes: [{ ...volumeOf(stack, "shop_data"), external: stack === "shop" }],
    });
    deploy(now, { ...mounting("blog"), services: [] }, mounting("shop"), mounting("blog"));
    expect([...restore(now, backup).world.state.volume.values()]).toMatchObject([{ isUnclaimed: true }]);
  });

  test.each([
    ["shop_d", 1],
    ["shop_d", 0],
    ["blog", 1],
  ])(
    "a restored confined service does not get the volume that %s (%i tasks) has created under the same name",
    (other, replicas) => {
      const now = withConfinedShop();
      const mounting = (stack: string, count: number): StackSpec =>
        stackOf(stack, [serviceOf(stack, "db", { volume: "shop_d_data", replicas: count })]);
      deploy(now, mounting("shop", 1));
      const backup = copyState(now.state);
      expect([...restore(now, backup).world.state.volume.values()]).toMatchObject([{ stack: "shop" }]);
      apply(now, removeStack({ name: "shop", volumes: true }));
      now.state.volumeDeletion.clear();
      now.state.cluster.set("cluster", clusterOf(backup));
      deploy(now, mounting(other, replicas));
      const { world, notes } = restore(now, backup);
      expect(notes.join()).toContain("shop_db is stopped, because its confined stack may no longer own");
      expect(() => deploy(world, mounting("shop", 1))).toThrow("belongs to no stack since a restore");
      deploy(world, mounting(other, replicas));
      expect([...world.state.volume.values()]).toMatchObject([{ stack: other }]);
    },
  );

  test("a restored confined stack does not own the secret that another stack has created under the same name", () => {
    const now = withConfinedShop();
    const put = (stack: string) =>
      apply(now, putSecret({ name: "shop_d_key", value: { id: stack, sealed: "a", isText: true } }, true, stack));
    put("shop");
    const backup = copyState(now.state);
    now.state.secret.clear();
    put("shop_d");
    const container = { ...template().container, secretEnv: [{ variable: "KEY", secret: "shop_d_key" }] };
    deploy(now, stackOf("shop_d", [serviceOf("shop_d", "web", { template: { container } })]));
    expect([...restore(now, backup).world.state.secret.values()]).toMatchObject([{ stack: "shop_d" }]);
  });

  test("after a restore, a confined stack cannot create a lost secret that another stack used too", () => {
    const now = withConfinedShop();
    const backup = copyState(now.state);
    apply(now, putSecret({ name: "shop_key", value: { id: "a", sealed: "a", isText: true } }, true));
    const container = { ...template().container, secretEnv: [{ variable: "KEY", secret: "shop_key" }] };
    for (const stack of ["shop", "blog"])
      deploy(now, stackOf(stack, [serviceOf(stack, "web", { template: { container } })]));
    expect(new StackScope(restore(now, backup).world.state, "shop").ownerOf("secret", "shop_key")).toBe("lost");
  });
});

describe("ports and routes", () => {
  const cases = [
    ["port", publishing("shop", 8000), publishing("blog", 8000)],
    ["port from a range", publishing("shop", 8000, "ingress", 8009), publishing("blog", 8000)],
    ["port in host mode", publishing("shop", 8000, "host"), publishing("blog", 8000)],
    ["port that a task has in host mode", publishing("shop", 8000), publishing("blog", 8000, "host")],
    ["route", serving("shop", "a.apps.test"), serving("blog", "a.apps.test")],
    ["longer path", serving("shop", "a.apps.test", "/login"), serving("blog", "a.apps.test")],
    ["route that needs port 80", serving("shop", "a.apps.test"), publishing("blog", 80)],
    ["port 80, which a route needs", publishing("shop", 80), serving("blog", "a.apps.test")],
  ] as const;

  function claimsOfShop(world: WorldModel): readonly unknown[] {
    return sectionsOf(world).flatMap((one): readonly unknown[] => {
      if (one.kind === "ingress" && one.name === "shop_web") return one.routes;
      return one.kind === "service" && one.name === "shop_web" ? one.ports : [];
    });
  }

  test.each(cases)("a removed service is restored, and rolled back, without its colliding %s", (_, shop, blog) => {
    const now = withConfinedShop();
    deploy(now, { ...shop, services: shop.services.map((one) => ({ ...one, labels: { a: "1" } })) }, shop);
    const backup = copyState(now.state);
    apply(now, removeStack({ name: "shop", volumes: false }));
    deploy(now, blog);
    const { world, notes } = restore(now, backup);
    for (const texts of [notes, lacking(world)])
      expect(texts.join()).toMatch(/shop_web is restored without .*, which collides with blog_web/);
    expect(claimsOfShop(world)).toEqual([]);
    apply(world, rollbackService({ ref: "shop_web" }));
    expect(claimsOfShop(world)).toEqual([]);
    deploy(world, blog);
    expect(runningIds(world)).toEqual(expect.arrayContaining([...runningIds(now)]));
  });

  test.each(cases)("a changed service is restored without its colliding %s, and keeps its tasks", (_, shop, blog) => {
    const now = withConfinedShop();
    deploy(now, shop);
    const backup = copyState(now.state);
    const changed = stackOf("shop", [serviceOf("shop", "web")]);
    deploy(now, changed, blog);
    const { world } = restore(now, backup);
    expect(claimsOfShop(world)).toEqual([]);
    deploy(world, blog, changed);
    expect(runningIds(world)).toEqual(runningIds(now));
  });
});
