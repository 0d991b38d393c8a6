// Defines `davit volume prune`, which lists old data, asks, and deletes it. The coordinator says what the risks are, and
// refuses those that the user has not accepted.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import { DavitError } from "#core/base/errors.ts";
import { type Deletion, risksOfDeletion } from "#core/volumes/check-deletion.ts";
import { isNodeReady, worstRiskAbove } from "#core/volumes/data-risk.ts";
import {
  isSameSelection,
  type PruneSelection,
  riskAcceptedByPrune,
  selectForPrune,
} from "#core/volumes/prune-selection.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { variadicRefArgument, completeVolumeNames } from "../../base/refs.ts";
import { waitForDeletions } from "../../operations/volumes/pending-deletions.ts";
import { readRisks, type RiskReport } from "../../operations/volumes/read-risks.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";
import { cancelledDeletions, checkNoneCancelled } from "./cancelled-deletions.ts";
import { renderLastUse, renderSize, withNotes } from "./copy-labels.ts";

type PruneFlags = {
  readonly detach: boolean;
  readonly timeout?: number;
  readonly all: boolean;
  readonly force: boolean;
  readonly node?: string;
  readonly yes: boolean;
};

/** davit volume prune [VOLUME…] */
export const volumePrune = buildCommand<PruneFlags, string[], CliContext>({
  docs: {
    brief: "delete old data; with --all also volumes that no service uses",
    fullDescription:
      "Without a name, it deletes only the old data that davit volume move has left. Other old data may have writes that the current data lacks, as after a promotion, an import or a restore. To delete that, name its volume. The command lists what it will delete, and asks.",
  },
  parameters: {
    positional: {
      ...variadicRefArgument("VOLUME", "delete the old data of these volumes only", completeVolumeNames),
      minimum: 0,
    },
    flags: {
      all: booleanFlag("also delete volumes that no service uses"),
      force: booleanFlag(
        "also delete old data that may be the last copy, as of volumes that were emptied, forgotten, have shrunk to half or cannot be measured",
      ),
      node: stringFlag("NODE", "delete only the old data on this node"),
      yes: YES_FLAG,
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
    aliases: { a: "all", y: "yes" },
  },
  async func({ all, force, node, yes, detach, timeout }, ...refs) {
    if (all && node !== undefined)
      throw new DavitError("invalid_input", "--all deletes whole volumes, so it cannot be used with --node", {
        hint: "leave out one of them",
      });
    const client = await this.client();
    const options = { all, force, node, names: await resolveNames(this, refs) };
    const report = await readRisks(this);
    if (node !== undefined && !report.volumes.some(({ oldOn }) => oldOn?.includes(node) === true))
      throw new DavitError("not_found", `no volume has old data on '${node}'`, {
        hint: "`davit volume ls` shows which nodes have old data",
      });
    const selection = selectForPrune(report, options);
    const { unused, withStaleData, notes } = selection;
    for (const note of notes) printInfo(this, note);
    if (unused.length + withStaleData.length === 0) return printResult(this, "there is nothing to delete");
    printPruneList(this, report, { unused, withStaleData });
    await new Consent(this, { yes }).approve("Delete this data?");
    // While the question was open, a node may have failed, or a promotion may have left another outdated copy.
    if (!yes && !isSameSelection(selection, selectForPrune(await readRisks(this), options)))
      throw new DavitError("conflict", "nothing was deleted, because the volumes have changed since they were listed", {
        hint: "run the command again",
      });
    const earlier = detach ? [] : await cancelledDeletions(this);
    for (const { id, oldOn = [], keepsOtherCopies } of withStaleData)
      for (const query of keepsOtherCopies === true ? oldOn.map((name) => ({ node: name })) : [{}])
        await client("DELETE /v1/volumes/{ref}/old-copies", {
          ref: id,
          ...query,
          accept: riskAcceptedByPrune(options),
        });
    for (const { id } of unused)
      await client("DELETE /v1/volumes/{ref}", {
        ref: id,
        data: true,
        accept: force ? "maybe_last" : "own_writes",
      });
    const names = new Set([...withStaleData, ...unused].map(({ name }) => name));
    if (detach) return;
    await waitForDeletions(this, ({ volume }) => names.has(volume), timeout);
    await checkNoneCancelled(this, names, earlier.at(-1)?.seq);
  },
});

/** Returns the names of these volumes and their replicas' volumes. A removed volume counts while its replaced data exists. */
async function resolveNames(context: CliContext, refs: readonly string[]): Promise<readonly string[]> {
  if (refs.length === 0) return [];
  const client = await context.client();
  const volumes = await client("GET /v1/volumes");
  const namesOf = async (ref: string): Promise<readonly string[]> => {
    if (volumes.some(({ replaced }) => replaced?.volume === ref) && !volumes.some(({ name }) => name === ref))
      return [ref];
    const { name, replicas = [] } = await client("GET /v1/volumes/{ref}", { ref });
    return [name, ...replicas];
  };
  return (await Promise.all(refs.map(namesOf))).flat();
}

function renderWarning(report: RiskReport, deletion: Deletion): string {
  const worst = worstRiskAbove("covered", risksOfDeletion(deletion, report));
  if (worst === undefined) return "";
  return `\n  warning: ${worst.risk === "own_writes" ? "it may have writes that exist nowhere else" : worst.reason}`;
}

function printPruneList(
  context: CliContext,
  report: RiskReport,
  { unused, withStaleData }: Omit<PruneSelection, "notes">,
): void {
  const [sizes, nowMs] = [report.risks, context.nowMs()];
  for (const volume of withStaleData) {
    const { name, oldOn = [], lastUsed } = volume;
    for (const node of oldOn) {
      const note = isNodeReady(report, node) ? "" : " (the node is down)";
      const warning = renderWarning(report, { kind: "old_copies", volume: name, node });
      const size = withNotes(renderSize(sizes, name, node), renderLastUse(lastUsed, node, nowMs));
      printResult(context, `old data of ${name} on ${node}: ${size}${note}${warning}`);
    }
  }
  for (const { name, nodes, removedNodes = [], copy, oldOn = [], replaced } of unused) {
    const locations = [...nodes, ...removedNodes, ...(copy?.at === undefined ? [] : [copy.node]), ...oldOn].map(
      (node) => `${renderSize(sizes, name, node)} on ${node}`,
    );
    const size = withNotes(
      locations.join(", ") || "no data",
      replaced && `old data, set aside ${formatAge(replaced.at, nowMs)} ago`,
    );
    const warning = replaced === undefined ? "" : renderWarning(report, { kind: "volume", volume: name });
    printResult(context, `volume ${name}: ${size}${warning}`);
  }
}
