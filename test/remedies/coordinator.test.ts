// Runs the remedies for the coordinator's storage and its notification channels.

import { expect, onTestFinished, test } from "vitest";
import { DiskFullError } from "#core/base/errors.ts";
import { refusal, serve } from "#test/api/serving.ts";
import { Harness } from "#test/cli/harness.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { startReceiver } from "#test/fakes/http-receiver.ts";
import { expectRemedyEnds, paste, pasteRemedy } from "./owner.ts";

test("the remedy for a failing channel ends the problem once its receiver works", async () => {
  const [serving, receiver] = [await serve(), startReceiver()];
  await paste(serving, `davit notify add ntfy ${receiver.url}/alerts`);
  receiver.respond = () => new Response("", { status: 404 });
  await new Harness({ client: serving.client }).run("notify", "test");
  receiver.respond = () => new Response("ok");
  await expectRemedyEnds(serving, "channel_failing");
});

test("the remedy for the coordinator's full disk lists the images, although nothing can be saved", async () => {
  const serving = await serve();
  const { disk, file, storageController } = serving.backend;
  disk.freeBytes = 0;
  file.onSubmit = () => {
    throw new DiskFullError("the disk is full");
  };
  storageController.start();
  onTestFinished(() => storageController.stop());
  await refusal(serving.tokenOf("viewer"));
  storageController.wake();
  await settle();
  expect(await pasteRemedy(serving, "coordinator_disk_low")).toContain("stored images");
  expect(await pasteRemedy(serving, "coordinator_store_failing")).toContain("stored images");
});
