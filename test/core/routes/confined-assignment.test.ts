// Tests that a node learns which tasks belong to the stack of a confined token.

import { expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { UserToken } from "#core/model/records.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

test.each([
  [{ stack: "shop*", confined: true }, true],
  [{ stack: "shop" }, undefined],
  [{ stack: "blog", confined: true }, undefined],
])("with the token %o, `isConfined` of a task and a service of the stack shop is %s", (settings, isConfined) => {
  const model = new WorldModel();
  model.node("n1");
  model.deploy("shop_web", { kind: "replicated", replicas: 1 }, template({ image: "web:v1" }));
  model.planUntilIdle();
  const { state } = model;
  for (const [key, version] of state.serviceVersion)
    state.serviceVersion.set(key, { ...version, spec: { ...version.spec, stack: "shop" } });
  const token = { id: asId("ci"), name: "ci", role: "deployer", ...settings } as UserToken;
  state.userToken.set(token.id, token);
  expect([...state.task.values()].map((task) => taskAssignment(state, task).isConfined)).toEqual([isConfined]);
  expect([...state.service.values()].map(({ id }) => buildServiceSection(state, id, [])?.isConfined)).toEqual([
    isConfined,
  ]);
});

test("a token's version stays confined, and claims no public name, when the token's record is gone", () => {
  const model = new WorldModel();
  model.node("n1");
  const plain = template();
  const container = { ...plain.container, hostname: "Mail.example.com" };
  model.deploy("shop_web", { kind: "replicated", replicas: 1 }, { ...plain, container });
  model.planUntilIdle();
  const { state } = model;
  const facts = (): readonly unknown[] =>
    [...state.task.values()].flatMap((task) => [
      taskAssignment(state, task).isConfined,
      buildServiceSection(state, task.serviceId, [])?.dottedHostname,
    ]);
  expect(facts()).toEqual([undefined, "mail.example.com"]);
  for (const [key, version] of state.serviceVersion)
    state.serviceVersion.set(key, { ...version, isFromConfinedToken: true });
  expect(facts()).toEqual([true, undefined]);
});
