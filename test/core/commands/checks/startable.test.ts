// Tests that a deployment refuses values with which no container can start, unless the service already has them.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ContainerSpec, ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const SECRET = { kind: "secret", secret: "shop_key", target: "/key", mode: 0o400 } as const;

function webWith(settings: Partial<ContainerSpec>): ServiceSpec {
  const spec = serviceOf("shop", "web");
  return { ...spec, template: { ...spec.template, container: { ...spec.template.container, ...settings } } };
}

function deploy({ state, nowMs }: WorldModel, spec: ServiceSpec): void {
  applyChanges(state, deployStack(stackOf("shop", [spec]))(state, commandContext(nowMs, "deploy")).changes);
}

test.each<[string, Partial<ContainerSpec>]>([
  ["environment: has a NUL", { env: { A: "a\0" } }],
  ["command: has a NUL", { command: ["a\0"] }],
  ["is not a signal", { stopSignal: "SIGFOO" }],
  ["uid and gid of a secret", { mounts: [{ ...SECRET, uid: 2 ** 40 }] }],
  ["cannot be mounted at /", { mounts: [{ ...SECRET, target: "/" }] }],
])("a service that could never start is refused: %s", (message, settings) => {
  expect(() => deploy(new WorldModel(), webWith(settings))).toThrow(message);
});

test("a service that an earlier release has stored with an unknown signal can be deployed again", () => {
  const world = new WorldModel();
  deploy(world, webWith({ stopSignal: "rtmin+3" }));
  const spec = webWith({ stopSignal: "SIGFOO" });
  for (const [id, version] of world.state.serviceVersion) world.state.serviceVersion.set(id, { ...version, spec });
  expect(() => deploy(world, spec)).not.toThrow();
});
