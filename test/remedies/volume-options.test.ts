// Changes an option of a volume, and follows the hint of the refusal.

import { expect, test } from "vitest";
import { volumeByName } from "#core/model/world.ts";
import { deploy, refusal, serve } from "#test/api/serving.ts";
import { BackedUpCluster, composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { commandsIn } from "./commands.ts";
import { paste } from "./owner.ts";

const SERVICES = { web: on("n1", "files:/files"), db: on("n2", "db:/data") };

function volumesAt(device: string): object {
  return { files: { driver_opts: { type: "none", o: "bind", device } } };
}

test("the hint for a changed option of a volume removes only that volume, and lets the deployment pass", async () => {
  const model = new BackedUpCluster().compose("shop", SERVICES, volumesAt("/srv/old"));
  const serving = await serve({ model });
  const database = volumeByName(model.state, "shop_db");
  const changed = composeStack("shop", SERVICES, volumesAt("/srv/new"));
  const { message, hint = "" } = await refusal(deploy(serving.client, changed));
  expect(message).toContain("differs in driver_opts.device,");
  expect(commandsIn(hint)).toEqual(["davit service rm shop_web", "davit volume rm shop_files"]);
  const work = (): void => model.state.volumeDeletion.clear();
  for (const command of commandsIn(hint)) await paste(serving, command, { work, answers: ["y"] });
  await deploy(serving.client, changed);
  expect(volumeByName(model.state, "shop_files")?.driverOpts["device"]).toBe("/srv/new");
  expect(volumeByName(model.state, "shop_db")).toEqual(database);
});
