// Tests which deployment and images a backup records.

import { expect, test } from "vitest";
import { volumeWrittenBy } from "#core/backups/written-by.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { volumeByName } from "#core/model/world.ts";
import { BackedUpCluster, composeStack, on } from "#test/fakes/backed-up-cluster.ts";

const db = (image: string) => ({ db: { ...on("n1", "db:/db"), image }, web: { image: "front:1" } });

function writtenBy({ state }: BackedUpCluster) {
  return volumeWrittenBy(state, volumeByName(state, "shop_db") ?? expect.fail("no volume"));
}

test("a backup records the newest deployment, and its image only once that has started on the data", () => {
  const cluster = new BackedUpCluster();
  cluster.apply(recordDeployments(deployStack(composeStack("shop", db("redis:7")))));
  expect(writtenBy(cluster)).toEqual({ deployment: 1, images: ["redis:7"] });
  cluster.run(10_000);
  cluster.apply(recordDeployments(deployStack(composeStack("shop", db("valkey:8")))));
  expect(writtenBy(cluster)).toEqual({ deployment: 2, images: ["redis:7"] });
  cluster.run(60_000);
  expect(writtenBy(cluster)).toEqual({ deployment: 2, images: ["valkey:8"] });
});

test("a backup does not record the images of another stack that mounts the volume", () => {
  const cluster = new BackedUpCluster()
    .compose("shop", db("redis:7"))
    .compose("other", { app: on("n1", "db:/db") }, { db: { external: true, name: "shop_db" } });
  expect(writtenBy(cluster).images).toEqual(["redis:7"]);
});
