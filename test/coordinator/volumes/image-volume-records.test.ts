// Tests that the volumes which agents create for an image's VOLUME paths, or for a trial restore, never become volumes
// of the cluster.

import { expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { IMAGE_VOLUME_PREFIX } from "#core/model/services/mounts.ts";
import { trialName } from "#core/model/volumes/verification.ts";
import { HistoryCluster } from "./history-cluster.ts";

test("a coordinator restore records unknown volumes but skips a task's image volume, so that `volume prune` cannot delete the image volume", async () => {
  const cluster = new HistoryCluster();
  await cluster.write("a");
  const labels = { "davit.cluster": clusterOf(cluster.shop.world.state).id };
  cluster.disk("n1").put("newer", ["b"], labels);
  cluster.disk("n1").put(`${IMAGE_VOLUME_PREFIX}shop_db.p97r.data`, ["c"], labels);
  await cluster.restore(cluster.backUp());
  expect([...cluster.shop.world.state.volume.values()].map(({ name }) => name).sort()).toEqual(["data", "newer"]);
});

test("a coordinator restore does not record the volume of a trial restore that is under way", async () => {
  const cluster = new HistoryCluster();
  await cluster.write("a");
  cluster.disk("n1").put(trialName("v".repeat(25)), ["a"], { "davit.cluster": clusterOf(cluster.shop.world.state).id });
  await cluster.restore(cluster.backUp());
  expect([...cluster.shop.world.state.volume.values()].map(({ name }) => name)).toEqual(["data"]);
});
