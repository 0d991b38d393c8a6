// Defines `davit takeover`, the last resort when automatic failover is blocked. This machine's coordinator becomes the
// primary without the vote of the witness (the node that normally decides which of two coordinators is the primary).
// Like a restore, a takeover asks the nodes what they run. Unlike a restore, it uses the local database.

import { join } from "node:path";
import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError } from "#core/base/errors.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { askYesNo, type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { connectTo } from "../../connection/connect.ts";
import { restoreData } from "../../operations/install/restore-data.ts";
import {
  findSystemdService,
  isServiceActive,
  startService,
  systemctl,
  waitUntilReady,
} from "../../operations/install/service.ts";
import { UNIT_NAME } from "../../operations/install/unit.ts";

type Flags = { readonly force: boolean; readonly yes: boolean };

export const takeover = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "make this member of a pair the primary, when the other is off and no witness can decide (as root)",
    fullDescription:
      "Makes the coordinator on this machine continue alone. Run it on the machine that is left, when davit standby ls there tells you to. You vouch that the other coordinator's machine is off. davit says what may be lost and asks first. It refuses while a coordinator is connected to a node. Containers keep running. When the other machine returns, it becomes the standby, and keeps its old database in a folder.",
  },
  parameters: {
    flags: {
      force: booleanFlag("take over even if the other coordinator is running"),
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: runTakeover,
});

async function runTakeover(this: CliContext, { force, yes }: Flags): Promise<void> {
  const dataDir = findSystemdService()?.dataDir;
  if (dataDir === undefined)
    throw new DavitError("not_found", "cannot take over: davit.service is not installed here, or you are not root", {
      hint: "run `sudo davit takeover` on the machine of the primary or of the standby",
    });
  const client = await connectTo({ kind: "socket", path: join(dataDir, "davit.sock") }, this.env);
  const view = await client("GET /v1/standby").catch(() => undefined);
  checkTakeover(view, force);
  printInfo(this, describeRisk(view));
  await new Consent(this, { yes }).approve("Take over?");
  const wasActive = isServiceActive();
  if (wasActive) systemctl("stop", UNIT_NAME);
  let hasTakenOver = false;
  try {
    await restoreData(this, { dataDir, force, isTakeover: true }, true);
    hasTakenOver = true;
  } finally {
    if (wasActive || hasTakenOver) startService();
  }
  await waitUntilReady(this, dataDir);
  printResult(this, "this machine has the primary now; `davit standby ls` shows the rest");
  if (!yes) await offerToConfirmDead(this, client, otherMemberOf(view));
}

/** Volumes wait for the other coordinator's node, which the user has just said is off. */
export async function offerToConfirmDead(
  context: CliContext,
  client: DavitClient,
  ref: string | undefined,
): Promise<void> {
  const node = (await client("GET /v1/nodes")).find(({ name }) => name === ref);
  if (node === undefined || node.presence === "ready") return;
  const question = `No new task gets a volume until ${ref} answers. Confirm that its host is off, and stays off for now?`;
  if (!(await askYesNo(context, question))) return;
  await client("POST /v1/nodes/{ref}/confirm-dead", { ref: node.id });
  printResult(context, `${ref} is marked as dead; when it is back, run \`davit node activate ${ref}\``);
}

function otherMemberOf(view: StandbyView | undefined): string | undefined {
  return view?.answeredBy === view?.primary ? view?.standby : view?.primary;
}

/**
 * Throws `conflict` if a takeover is unnecessary or unsafe. `view` is undefined if the coordinator on this machine does
 * not answer.
 */
export function checkTakeover(view: StandbyView | undefined, force: boolean): void {
  if (view?.problem?.kind === "primary_unreachable" && !force)
    throw new DavitError("conflict", `cannot take over: ${view.problem.message}`, {
      hint: "to replace that primary anyway, use --force: the changes that only it has are lost",
    });
  if (view === undefined || view.state === "waiting") return;
  if (view.state === "none")
    throw new DavitError("conflict", "cannot take over: this coordinator has no standby, and is running");
  if (force) return;
  throw new DavitError("conflict", `cannot take over: the primary on ${view.primary} is running`, {
    hint: "to exchange the roles, run `davit standby switch`",
  });
}

/**
 * Returns the warning that precedes the confirmation. In it, a coordinator has "worked alone" if it accepted changes
 * that it did not copy to this machine.
 */
export function describeRisk(view: StandbyView | undefined): string {
  const other = otherMemberOf(view) ?? "the other coordinator";
  // Both kinds of problem mean that this machine cannot get the deciding vote. With `vote_on_primary`, there is no
  // witness and the other coordinator has the vote. With `vote_unreachable`, the witness does not answer.
  const hasAllChanges = view?.problem?.kind === "vote_on_primary" || view?.problem?.kind === "vote_unreachable";
  return [
    hasAllChanges
      ? `This machine has every change up to its last contact with ${other}. Nothing is lost, unless ${other} has worked alone since then.`
      : `${other} may have worked alone. The changes that it accepted in that time are lost.`,
    `Go on only if ${other} is off. Otherwise there are two coordinators until they reach each other, and a task that must never run twice may run twice.`,
    `Start ${other} again only while this machine runs and can be reached. Alone, it could continue with its old data.`,
    `Afterwards, no new task gets a volume until ${other} answers or you run \`davit node confirm-dead ${other}\`. \`davit status\` shows what else is left to do.`,
  ].join("\n");
}
