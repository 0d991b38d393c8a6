// Runs the remedies for the problems that a restore of the coordinator leaves.

import { expect, test } from "vitest";
import { recordReplacedCoordinator } from "#core/commands/cluster/restore.ts";
import { applyChanges, copyState, RECORD_KINDS } from "#core/model/world.ts";
import type { Serving } from "#test/api/serving.ts";
import { restore } from "#test/core/restore/restored-world.ts";
import { classicFiles, layerOf, tarOf } from "#test/images/archives.ts";
import { commandsIn } from "./commands.ts";
import { expectRemedyEnds, paste, problemOf } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

/** Makes a backup, lets the test change the cluster, and restores the backup. */
async function restoreAfter(serving: Serving, change: () => unknown): Promise<void> {
  const { model } = serving.backend;
  const backup = copyState(model.state);
  await change();
  const { state } = restore(model, backup).world;
  for (const kind of RECORD_KINDS) {
    const records: Map<string, unknown> = model.state[kind];
    records.clear();
    for (const [id, record] of state[kind]) records.set(id, record);
  }
}

test("the remedy for a restored coordinator dismisses the warning", async () => {
  const serving = await serveServices();
  await restoreAfter(serving, () => undefined);
  await expectRemedyEnds(serving, "coordinator_restored", { steps: 2 });
});

test.each(["coordinator_restored", "coordinator_lacks_changes"] as const)(
  "after a takeover, the remedy for %s dismisses the warning",
  async (kind) => {
    const serving = await serveServices();
    const { state } = serving.backend.model;
    applyChanges(state, recordReplacedCoordinator(state, "n2").changes);
    await expectRemedyEnds(serving, kind);
  },
);

test("the remedy for a service that was found on the nodes deploys its stack", async () => {
  const serving = await serveServices();
  const cwd = folderWith({ "compose.yaml": "services: {web: {image: 'web:v1'}}" });
  await restoreAfter(serving, () => paste(serving, "davit deploy --name shop", { cwd }));
  await expectRemedyEnds(serving, "service_adopted", { cwd });
});

test("the remedy for a service that the backup lacks deploys its stack", async () => {
  const serving = await serveServices();
  const cwd = folderWith({ "compose.yaml": "services: {web: {image: 'web:v1', deploy: {replicas: 0}}}" });
  await restoreAfter(serving, () => paste(serving, "davit deploy --name shop", { cwd }));
  await expectRemedyEnds(serving, "coordinator_lacks_changes", { cwd });
});

test("the remedy for a secret that the backup lacks asks for its value", async () => {
  const serving = await serveServices();
  const compose = "services: {web: {image: 'web:v1', secrets: [key]}}\nsecrets: {key: {external: true}}";
  const options = { cwd: folderWith({ "compose.yaml": compose }), answers: ["value", "value"] };
  await restoreAfter(serving, async () => {
    await paste(serving, "davit secret create key", options);
    await paste(serving, "davit deploy --name shop", options);
  });
  expect((await problemOf(serving, "coordinator_lacks_changes")).summary).toContain("secret key");
  await expectRemedyEnds(serving, "coordinator_lacks_changes", options);
});

test.each(["app:1", "app:1 --stack shop"])("the remedy for the lost push of %s repeats it", async (image) => {
  const serving = await serveServices();
  const archive = await tarOf(classicFiles("app:1", [layerOf("app")]));
  const cwd = folderWith({ "app.tar": archive, docker: "#!/bin/sh\nexec /bin/cat app.tar\n" });
  const options = { cwd, env: { PATH: cwd } };
  await restoreAfter(serving, () => paste(serving, `davit image push ${image}`, options));
  await expectRemedyEnds(serving, "coordinator_lacks_changes", options);
});

test("the remedy for a node that the backup lacks keeps its name, or ends the wait if it is gone", async () => {
  const serving = await serveServices();
  await restoreAfter(serving, () => serving.backend.model.node("n3"));
  const { remedy } = await problemOf(serving, "coordinator_lacks_changes");
  expect(commandsIn(remedy)[0]).toBe("davit node add root@10.0.0.13 --name n3");
  await expectRemedyEnds(serving, "coordinator_lacks_changes", { choice: "confirm-dead" });
});
