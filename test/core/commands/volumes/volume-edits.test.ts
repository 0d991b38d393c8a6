// Tests which files of a writable `./file` the tasks get after edits, partial deployments and rollbacks.

import { expect, test } from "vitest";
import { hashBytes } from "#compose-disk/read-file.ts";
import { asId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { deployPartOfStack, deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { filesForTask } from "#core/facts/volumes/sent-files.ts";
import { encodeFolder } from "#core/model/volumes/folder-contents.ts";
import { sentPartsOf } from "#core/model/volumes/sent-files.ts";
import { applyChanges, volumeByName } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { initialState } from "#test/fakes/world-model.ts";

/** The text is also the digest. */
function stackWith(text: string, fields: object = { digest: text, isEdit: true }, names = ["web", "cron"]) {
  const bytes = encodeFolder([{ kind: "file", path: "conf", mode: 0o644, data: btoa(text) }]);
  const config = { id: hashBytes(bytes), data: Buffer.from(bytes).toString("base64") };
  return {
    ...stackOf(
      "shop",
      names.map((name) => serviceOf("shop", name, { volume: "shop_conf" })),
    ),
    volumes: [{ ...volumeOf("shop", "shop_conf"), folder: { path: "./conf", parts: [config.id], ...fields } }],
    configs: [config],
  };
}

function deployed() {
  const state = initialState();
  let nowMs = 0;
  const run = (command: Command<unknown>) =>
    applyChanges(state, command(state, commandContext((nowMs += 1_000))).changes);
  run(deployStack(stackWith("first", { digest: "first" })));
  for (const first of state.deployment.values()) state.deployment.set(first.id, { ...first, outcome: "succeeded" });
  const volume = () => volumeByName(state, "shop_conf") ?? expect.fail();
  /** Returns the version and the files of each service. */
  const files = () =>
    [...state.service.values()].map(
      ({ id, version }) =>
        `${version} ${filesForTask(state, volume(), { serviceId: id, specVersion: version })?.digest}`,
    );
  return { state, run, volume, files };
}

test("an edit makes one version, which a deployment without changes keeps and a rollback undoes", () => {
  const { run, files } = deployed();
  for (const stack of [stackWith("second"), stackWith("second"), stackWith("second", {})]) run(deployStack(stack));
  expect(files()).toEqual(["2 second", "2 second"]);
  run(rollbackStack("shop"));
  run(deployStack(stackWith("first", {})));
  expect(files()).toEqual(["1 first", "1 first"]);
});

test("a service that a partial deployment has left out does not bring the earlier files back", () => {
  const { run, files } = deployed();
  run(deployPartOfStack(stackWith("second", undefined, ["web"])));
  expect(files()).toEqual(["2 second", "1 second"]);
});

test("files that the volume already has replace no task, and no version has earlier ones any more", () => {
  const { run, files, volume } = deployed();
  run(deployStack(stackWith("second")));
  for (const fields of [{ digest: "written" }, {}]) run(deployStack(stackWith("written", fields)));
  expect(files()).toEqual(["2 written", "2 written"]);
  expect(volume().edits).toBeUndefined();
});

test("the edits of a volume do not grow with the number of deployments", () => {
  const { run, volume } = deployed();
  for (let count = 0; count < 80; count++) run(deployStack(stackWith(`edit ${count}`)));
  expect(sentPartsOf(volume()).length).toBeLessThan(15);
  expect(volume().edits?.length).toBeLessThan(65);
});

test("a rollback says that it may not restore the files of an earlier release, to which a task has written", () => {
  const { state, run, volume } = deployed();
  run(deployStack(stackWith("second")));
  const warnings = () => rollbackStack("shop")(state, commandContext(9_000)).result.warnings;
  expect(warnings()).toEqual([]);
  const { id } = volume();
  state.volumePin.set(id, {
    id,
    copies: [{ role: "current", nodeId: asId("n1"), presence: "present", content: "written" }],
  });
  expect(warnings()).toEqual([]);
  state.volume.set(id, { ...volume(), edits: volume().edits?.map(({ isMerged: _new, ...edit }) => edit) ?? [] });
  expect(warnings().join()).toContain("shop_web may keep the present files of './conf'");
});
