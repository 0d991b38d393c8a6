// Tests when a sent folder without known writes fails over from a lost node, and when it waits for that node.

import { expect, test } from "vitest";
import { FileCheckTimes } from "#coordinator/base/file-check-times.ts";
import { SentFilesController } from "#coordinator/volumes/sent-files-controller.ts";
import { idSourceFrom } from "#core/base/ids.ts";
import { relocateConfiguration } from "#core/commands/volumes/relocate-configuration.ts";
import { applyChanges } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import { N1, N2 } from "#test/cli/served-shop.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { paste } from "#test/remedies/owner.ts";
import { folderWith, serveServices } from "#test/remedies/shop.ts";

type Story = {
  readonly target?: string;
  readonly unpinned?: readonly string[];
  /** The time between the last check and the loss of the node. */
  readonly uncheckedMs?: number;
  readonly coordinator?: "restarts" | "is replaced by its standby";
};

test.each<[string, Story]>([
  ["fails over", {}],
  ["waits", { target: "/data" }],
  ["fails over", { target: "/data/settings" }],
  ["fails over", { target: "/data", unpinned: ["/data"] }],
  ["waits", { uncheckedMs: 600_000 }],
  ["waits", { coordinator: "restarts" }],
  ["fails over", { coordinator: "is replaced by its standby" }],
])("if the image declares /data, a sent folder %s with %j", async (expected, story) => {
  const { target = "/settings", unpinned = [], uncheckedMs = 0, coordinator } = story;
  const serving = await serveServices();
  const { model } = serving.backend;
  for (const id of [N1, N2]) model.useOldAgent(id, PROTOCOL_VERSION);
  const web = { image: "web:v1", volumes: [`.:${target}`], "x-davit": { unpinned } };
  await paste(
    serving,
    `davit deploy -f ${folderWith({ "a.yaml": JSON.stringify({ services: { web } }) })}/a.yaml -p shop -d`,
  );
  applyChanges(model.state, recordUsedCopies(model.state));
  for (const { id } of model.state.task.values()) model.status(id, { containerId: id });
  const clock = new FakeClock();
  const checkTimes = new FileCheckTimes(clock);
  const controller = new SentFilesController(controllerContext(clock, model), {
    store: {
      checkFiles: async () => ({ content: "sent" }),
      inspectImage: async () => ({ isPresent: true, volumes: ["/data"] }),
    },
    checkTimes,
    commandContext: () => commandContext(model.nowMs),
  });
  controller.start();
  await clock.advance(10_000);
  controller.stop();
  const times =
    coordinator === undefined
      ? checkTimes
      : new FileCheckTimes(clock, coordinator === "restarts" ? undefined : clock.bootMs());
  model.lose(N1);
  model.run(120_000);
  await clock.advance(uncheckedMs + 120_000);
  const relocate = () =>
    relocateConfiguration({ ...model.world(), fileCheckAgeMs: times.ageMs }, model.nowMs, idSourceFrom("a"));
  const { changes, events } = relocate();
  expect(events.map(({ type }) => type)).toEqual([expected === "waits" ? "volume.written" : "volume.failed_over"]);
  applyChanges(model.state, changes);
  expect(relocate().changes).toEqual([]);
});
