// Tests which changes let new code at a stack's data, so that the stack is backed up first.

import { expect, test } from "vitest";
import { endBackups } from "#core/commands/backups/cluster-settings.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { createOneOff, createOneOffFromTemplate } from "#core/commands/stacks/one-off.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { load } from "#test/compose/harness.ts";
import {
  BackedUpCluster,
  backedUpShop,
  composeStack,
  deployShop,
  on,
  shopServices,
} from "#test/fakes/backed-up-cluster.ts";

type Services = Parameters<typeof composeStack>[1];

const DB = { ...on("n1", "db:/db"), image: "db:v1" };
const APART = { networks: { apart: {} } };
const RUN = { env: {}, tty: false };

function withMigration(migrate: object): Services {
  const web = { depends_on: { migrate: { condition: "service_completed_successfully" } } };
  return { db: DB, web, migrate: { restart: "no", command: "migrate", ...migrate } };
}

const DOWN = recordDeployments(removeStack({ name: "shop", volumes: false }));

function backsUp(before: Services, after: Services, isDown = false): boolean {
  const model = new BackedUpCluster().compose("shop", before);
  model.setBackup();
  if (isDown) model.update(DOWN);
  return model.update(deployStack(composeStack("shop", after)), { forMs: 0 }).repository.updates.length > 0;
}

test.each<[string, Services, Services]>([
  ["the image of a service with a volume", { db: DB }, { db: { ...DB, image: "db:v2" } }],
  [
    "the image of a service with a host's folder",
    { db: on("n1", "/srv/db:/db") },
    { db: { ...on("n1", "/srv/db:/db"), image: "db:v2" } },
  ],
  ["the image of a service that can reach a database", shopServices("v1"), shopServices("v2")],
  ["a new service that can reach a database", { db: DB }, shopServices("v1")],
  ["the image of a migration", withMigration({}), withMigration({ image: "web:v2" })],
  ["the command of a migration", withMigration({}), withMigration({ command: "migrate --all" })],
])("a deployment that changes %s is backed up first", (_, before, after) => {
  expect(backsUp(before, after)).toBe(true);
});

test.each<[string, Services, Services]>([
  ["nothing", withMigration({}), withMigration({})],
  ["only a variable", { db: DB }, { db: { ...DB, environment: { A: "b" } } }],
  ["only a number of replicas", shopServices("v1"), shopServices("v1", { deploy: { replicas: 2 } })],
  ["an image in a stack without data", { web: {} }, { web: { image: "web:v2" } }],
  ["an image in a stack that gets its first data", { web: {} }, shopServices("v2")],
  ["only by removing a service", shopServices("v1"), { db: DB }],
])("a deployment that changes %s is not backed up", (_, before, after) => {
  expect(backsUp(before, after)).toBe(false);
  expect(backsUp(before, after, true)).toBe(false);
});

test.each<[string, Services, Services]>([
  ["an image", shopServices("v1"), shopServices("v2")],
  ["a service", { db: DB }, shopServices("v1")],
  ["a migration's command", withMigration({}), withMigration({ command: "migrate --all" })],
])("the volumes that down has left are backed up if %s is new", (_, before, after) => {
  expect(backsUp(before, after, true)).toBe(true);
});

test("after down, only the code that ran last needs no backup", () => {
  const model = backedUpShop().update(DOWN).update(deployShop("v2")).update(DOWN);
  expect(model.update(deployShop("v2")).repository.updates).toHaveLength(1);
  expect(model.update(DOWN).update(deployShop("v1")).repository.updates).toHaveLength(2);
  expect(model.backup.ofRemovedStacks?.filter(({ code }) => code !== undefined)).toHaveLength(1);
});

test("a new image of a service that shares no network with the data is not backed up", () => {
  const shop = (version: string) => {
    const file = { name: "shop", services: shopServices(version, APART), volumes: { db: {} }, ...APART };
    return deployStack(load(JSON.stringify(file)).stack ?? expect.fail("no stack"));
  };
  const model = new BackedUpCluster().update(shop("v1"));
  model.setBackup();
  expect(model.update(shop("v2")).repository.updates).toEqual([]);
});

test("neither a first deployment nor a rollback is backed up", () => {
  const model = backedUpShop().update(deployShop("v2"));
  model.update(rollbackStack("shop")).update(deployStack(composeStack("wiki", shopServices("v1"))));
  expect(model.repository.updates).toHaveLength(1);
});

test("a cluster without backups, or whose backups have ended, deploys without one", () => {
  const [never, ended] = [new BackedUpCluster().compose("shop", shopServices("v1")), backedUpShop()];
  ended.apply(endBackups());
  expect([never, ended].map((model) => model.update(deployShop("v2")).repository.updates)).toEqual([[], []]);
});

test("a one-off container is backed up first only if it has another image than its service", () => {
  const model = backedUpShop();
  const run = (version: string) => {
    const stack = composeStack("shop", { web: { image: `web:${version}` } });
    return createOneOffFromTemplate({ stack, secrets: [] }, RUN);
  };
  expect(model.update(createOneOff("shop_web", RUN)).update(run("v1")).repository.updates).toEqual([]);
  expect(model.update(run("v2")).repository.updates).toMatchObject([{ stack: "shop" }]);
});

test("the nodes of the changed services are told to fetch the new image meanwhile", () => {
  const model = backedUpShop(on("n2")).update(deployShop("v2", on("n2")));
  expect(model.repository.updates).toMatchObject([{ images: [{ nodeId: "n2", request: { image: "web:v2" } }] }]);
});
