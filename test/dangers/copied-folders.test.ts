// Tests when a second stack that mounts the first one's folder of a host is a danger.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceDangers } from "#core/facts/dangers/service-dangers.ts";
import { BackedUpCluster, composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { commandContext } from "#test/fakes/command-context.ts";

type Services = Parameters<typeof composeStack>[1];

const DOCS = { web: { volumes: ["/srv/docs:/docs"] } };

function dangersOf({ state, nowMs }: BackedUpCluster, services: Services): readonly string[] {
  const { changes } = deployStack(composeStack("staging", services))(state, commandContext(nowMs, "staging"));
  return serviceDangers(state, changes).map(({ message }) => message);
}

test("the same service of a second stack may not write to the first one's folder, until the user has agreed once", () => {
  const model = new BackedUpCluster().compose("shop", DOCS);
  expect(dangersOf(model, DOCS)).toEqual(["staging_web would write to /srv/docs, in which shop_web keeps its data"]);
  expect(dangersOf(model.compose("staging", DOCS), { web: { ...DOCS.web, image: "web:v2" } })).toEqual([]);
});

test.each<[string, Services, Services]>([
  ["another program shares the folder", DOCS, { scanner: DOCS.web }],
  ["it only reads the folder", DOCS, { web: { volumes: ["/srv/docs:/docs:ro"] } }],
  ["each stack has its own node", { web: on("n1", "/srv/docs:/docs") }, { web: on("n2", "/srv/docs:/docs") }],
  ["the folder is for logs", { web: { volumes: ["/var/log/web:/log"] } }, { web: { volumes: ["/var/log/web:/log"] } }],
])("a second stack has no danger if %s", (_, first, second) => {
  expect(dangersOf(new BackedUpCluster().compose("shop", first), second)).toEqual([]);
});
