// Tests which part of the routes an edge site gets.

import { expect, test } from "vitest";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import type { Constraint } from "#core/model/services/service-spec.ts";
import { copyState } from "#core/model/world.ts";
import { createHasher } from "#system/hasher.ts";
import { diffStates } from "#test/fakes/difference.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

/** The till runs in the shop and shares a network with the API. The blog has nothing to do with either. */
function cluster() {
  const world = new WorldModel();
  world.node("n1");
  world.edgeNode("pi1", "shop");
  world.edgeNode("pi2", "farm");
  const builder = new RoutesBuilder(createHasher(), world.state, (encrypted) => encrypted);
  let before = copyState(world.state);
  const deploy = (name: string, network: string, site: string, replicas = 1) => {
    const constraints: readonly Constraint[] = [{ attribute: "node.site", operator: "==", value: site }];
    const placement = { ...template().placement, constraints };
    const ports = [
      {
        target: 80,
        published: { from: 8_000 + name.length, to: 8_000 + name.length },
        protocol: "tcp",
        mode: "ingress",
      },
    ] as const;
    world.deploy(
      name,
      { kind: "replicated", replicas },
      template({ placement, ports, networks: [{ network, aliases: [] }] }),
    );
    const host = `${name}.example`;
    for (const [id, version] of world.state.serviceVersion)
      if (version.spec.name === name)
        world.state.serviceVersion.set(id, {
          ...version,
          spec: { ...version.spec, ingress: [{ host, path: "/", port: 80, tls: "internal" }] },
        });
    world.state.certificate.set(host, { id: host, index: 1, source: "internal", hosts: [host], encryptedPem: "key" });
    world.run(20_000);
  };
  const routesOf = (name: string) => {
    builder.trackChanges(diffStates(before, world.state), world.state);
    before = copyState(world.state);
    return builder.sectionsFor(world.state, world.state.node.get(name) ?? expect.fail("no node"));
  };
  deploy("till", "store", "shop");
  deploy("api", "store", "main");
  deploy("weblog", "web", "main");
  return { world, deploy, routesOf };
}

const OF_THE_SHOP = ["ingress/till", "mesh", "secret/certificate/till.example", "service/api", "service/till"];

test("an edge site gets its own services with their certificates, and their neighbours without published ports", () => {
  const { routesOf } = cluster();
  expect(Object.keys(routesOf("pi1")).sort()).toEqual(OF_THE_SHOP);
  expect(routesOf("n1")["service/api"]?.content).toMatchObject({ ports: [{ target: 80 }] });
  expect(routesOf("pi1")["service/api"]?.content).toMatchObject({ ports: [], endpoints: [{ nodeId: "n1" }] });
  expect(routesOf("pi1")["service/till"]?.content).toMatchObject({ ports: [{ target: 80 }] });
  expect(Object.keys(routesOf("pi2"))).toEqual(["mesh"]);
});

test("changes of an unrelated service do not reach an edge site, and those of a neighbour do", () => {
  const { deploy, routesOf } = cluster();
  const before = routesOf("pi1");
  deploy("weblog", "web", "main", 3);
  expect(routesOf("pi1")).toEqual(before);
  deploy("api", "store", "main", 2);
  expect(routesOf("pi1")["service/api"]?.hash).not.toBe(before["service/api"]?.hash);
});

test("an edge site keeps the routes of a service without tasks, and loses them when the service moves away", () => {
  const { deploy, routesOf } = cluster();
  deploy("till", "store", "shop", 0);
  expect(Object.keys(routesOf("pi1")).sort()).toEqual(OF_THE_SHOP);
  deploy("till", "store", "farm", 0);
  expect(Object.keys(routesOf("pi1"))).toEqual(["mesh"]);
  expect(Object.keys(routesOf("pi2")).sort()).toEqual(OF_THE_SHOP);
});

test("a service without tasks that runs with another one belongs to the sites of that service", () => {
  const { world, routesOf } = cluster();
  const placement = { ...template().placement, with: "till" };
  world.deploy("printer", { kind: "replicated", replicas: 0 }, template({ placement }));
  world.run(1_000);
  expect(Object.keys(routesOf("pi1"))).toContain("service/printer");
  expect(Object.keys(routesOf("pi2"))).toEqual(["mesh"]);
});
