// Tests what a stack runs after longer sequences of deployments, changes of single services and rollbacks.

import { expect, test } from "vitest";
import { updateService } from "#core/commands/services/services.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf } from "#test/fakes/stacks.ts";

const plain = (name: string, image: string): ServiceSpec => serviceOf("shop", name, { image, replicas: 1 });

const routed = (name: string, image: string): ServiceSpec => ({
  ...plain(name, image),
  ingress: [{ host: "shop.test", path: "/", port: 80, tls: "off" }],
});

function afterFailedRename(): StackModel {
  const world = new StackModel();
  world.broken.add("bad");
  world.deployStack([routed("web", "web:1"), plain("worker", "worker:1")]);
  world.deployStack([routed("site", "bad"), plain("worker", "worker:1")]);
  return world;
}

function update(world: StackModel, name: string, image: string): void {
  world.command(recordDeployments(updateService({ ref: `shop_${name}`, patch: { image } })));
}

function namesOf({ state }: StackModel): readonly string[] {
  return [...state.service.values()].map(({ name, leaving }) => (leaving ? `${name} (leaving)` : name)).sort();
}

test("a service that has left the file goes when an update of the failed service alone has succeeded", () => {
  const world = afterFailedRename();
  update(world, "site", "web:2");
  expect(namesOf(world)).toEqual(["shop_site", "shop_worker"]);
});
