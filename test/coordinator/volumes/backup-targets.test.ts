// Tests which nodes get the login for the repository of the whole cluster.

import { expect, test } from "vitest";
import { clusterTargetOf } from "#coordinator/volumes/backup-targets.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

test("a node of the main site gets the login for the cluster's backups, and an edge node does not", () => {
  const model = new WorldModel();
  const store = { state: model.state, decrypt: (text: string) => text.slice("sealed ".length), recoveryKey: "AAAAA" };
  const settings = { repository: "s3:https://s3.example/bucket", login: { AWS_SECRET_ACCESS_KEY: "sealed key" } };
  const secretsFor = (id: string): object =>
    clusterTargetOf(store, settings, model.state.node.get(id) ?? expect.fail("no node"), "db").secrets;
  expect(secretsFor(model.node("n1"))).toMatchObject({ AWS_SECRET_ACCESS_KEY: "key" });
  expect(() => secretsFor(model.edgeNode("pi", "home"))).toThrow("pi is an edge node");
});
