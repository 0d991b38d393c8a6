// Runs `davit restore --dismiss` in a rebuilt cluster. It asks before it gives up data that the backup has, and before
// it ends a rehearsal.

import type { RebuildView } from "#contract/cluster/backups.ts";
import { describeItem, itemsToGiveUp } from "#core/facts/cluster/rebuild.ts";
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";

export async function dismissRebuild(
  context: CliContext,
  { isRehearsal, items }: RebuildView,
  yes: boolean,
): Promise<void> {
  const consent = new Consent(context, { yes });
  const givenUp = itemsToGiveUp(items);
  const saved = givenUp.filter(({ state, reason }) => state !== "left_out" && reason !== undefined).map(describeItem);
  const endsRehearsal = isRehearsal === true && givenUp.length === 0;
  if (saved.length > 0) {
    printInfo(context, `The backup has ${saved.join(", ")}, which davit then no longer restores.`);
    await consent.approve("Go on without that backup?");
  }
  if (endsRehearsal) {
    printInfo(context, "This ends the rehearsal: this cluster then replaces the old one, whose hosts must be off.");
    await consent.approve("Are the old hosts off?");
  }
  const { unresolved } = await (await context.client())("DELETE /v1/restore-warnings");
  for (const title of unresolved) printResult(context, `davit no longer waits for ${title}`);
  if (endsRehearsal) printResult(context, "the rehearsal has ended: backups, certificates and notifications are on");
  else if (isRehearsal === true) printResult(context, "this is still a rehearsal");
  else if (itemsToGiveUp(items.filter((item) => !givenUp.includes(item))).length > 0)
    printResult(context, "the rebuild still waits for more: see `davit status`");
  else printResult(context, "the rebuild has ended");
}
