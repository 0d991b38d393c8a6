// Defines `davit node rm`, which removes a node from the cluster and uninstalls davit from its host. Docker stays
// installed. Volumes are deleted only with `--volumes`.

import { buildCommand } from "@stricli/core";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { CopyRiskView } from "#contract/volumes/volumes.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { checkNodeRemoval } from "#core/commands/nodes/check-node-removal.ts";
import { checkDeletion, risksOfDeletion } from "#core/volumes/check-deletion.ts";
import { riskToAccept } from "#core/volumes/data-risk.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { reportDetached } from "../../base/poll.ts";
import { NODE_REF } from "../../base/refs.ts";
import {
  findBoundVolumes,
  formatBoundVolumes,
  namesOf,
  printAffectedData,
} from "../../operations/nodes/bound-volumes.ts";
import { findNodeDangers } from "../../operations/nodes/find-dangers.ts";
import { readStandby } from "../../operations/standby/settle.ts";
import { readRisks } from "../../operations/volumes/read-risks.ts";

type Flags = { readonly force: boolean; readonly volumes: boolean; readonly yes: boolean };

export const nodeRm = buildCommand<Flags, [string], CliContext>({
  docs: { brief: "remove a node from the cluster, and uninstall davit and its containers from the host" },
  parameters: {
    positional: NODE_REF,
    flags: {
      force: booleanFlag(
        "remove it even if its host does not answer; unless the host is off, its tasks then run twice",
      ),
      volumes: booleanFlag("also delete its volumes and their data"),
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: removeNode,
});

async function removeNode(this: CliContext, { yes, ...options }: Flags, ref: string): Promise<void> {
  const client = await this.client();
  const removedNode = (await client("GET /v1/removed-nodes")).find((node) => node.name === ref);
  if (removedNode !== undefined && !(await client("GET /v1/nodes")).some((node) => node.name === ref)) {
    if (options.volumes)
      throw new DavitError("conflict", `cannot delete the volumes of ${ref}: it was already removed`, {
        hint: "use `docker volume rm` on the host. To forget the node, leave out --volumes",
      });
    await client("DELETE /v1/removed-nodes/{ref}", { ref: removedNode.id });
    return printResult(
      this,
      `${ref} was already removed; davit now forgets it and no longer tries to clean up its host`,
    );
  }
  const node = await client("GET /v1/nodes/{ref}", { ref });
  const { id, name } = node;
  const removal = { ...options, name, isReady: node.presence === "ready", isEdge: node.edge !== undefined };
  checkNodeRemoval(removal, await readStandby(this));
  const report = options.volumes ? await readRisks(this) : undefined;
  const deletion = { kind: "node", node: name } as const;
  const copies = report && risksOfDeletion(deletion, report);
  const accepted = yes ? "maybe_last" : riskToAccept(copies ?? []);
  if (report !== undefined) checkDeletion(deletion, accepted, report);
  await printAffectedData(this, node);
  if (!options.volumes) await printUnusedData(this, node);
  await printConsequences(this, node, copies);
  const consent = new Consent(this, { yes });
  await consent.confirm(`Remove ${name} (${node.address}) from the cluster?`, [
    ...(await findNodeDangers(client, node, { remove: true, volumes: options.volumes, force: options.force })),
    ...deletionDangers(copies ?? [], node),
  ]);
  const abort = new AbortController();
  const removeInterruptListener = this.onInterrupt(() => abort.abort());
  try {
    // Print progress, because the connection to a host that is off takes a while to time out.
    await consent.send((consentOption) =>
      client.removeNode(
        id,
        { ...options, ...(report && { accept: accepted }), ...consentOption },
        (progress) => printInfo(this, `${name}: ${progress.message}${progress.state === "started" ? " …" : ""}`),
        abort.signal,
      ),
    );
  } catch (error) {
    if (!abort.signal.aborted) throw error;
    return reportDetached(this, { operation: `the removal of ${name}`, progressCommand: "`davit node ls`" });
  } finally {
    removeInterruptListener();
  }
  printResult(this, `removed ${name}`);
}

/** Names the data that the host may have, although no service waits for it. */
async function printUnusedData(context: CliContext, { name }: NodeView): Promise<void> {
  const client = await context.client();
  const allVolumes = await client("GET /v1/volumes");
  const onHold = allVolumes.filter(({ hold }) => hold !== undefined);
  if (onHold.length > 0)
    printInfo(
      context,
      `warning: ${name} may have the newest data of ${namesOf(onHold)}. Volumes that wait for it go on waiting until you add the host again, or run \`davit node confirm-dead ${name}\``,
    );
  const perNode = allVolumes.filter(({ nodes }) => nodes.length > 1 && nodes.includes(name));
  if (perNode.length > 0)
    printInfo(context, `the host of ${name} keeps its own data of ${namesOf(perNode)}, which the other nodes lack`);
  const volumes = allVolumes.filter(({ oldOn }) => oldOn?.includes(name));
  if (volumes.length > 0)
    printInfo(
      context,
      `the host of ${name} keeps old data of ${namesOf(volumes)}. Unless a move has left it, it may have writes that exist nowhere else`,
    );
}

/** The API has these dangers as its parameter `accept`. */
function deletionDangers(copies: readonly CopyRiskView[], { name }: NodeView): readonly Danger[] {
  const names = [...new Set(copies.flatMap(({ volume, risk }) => (risk === "covered" ? [] : volume)))];
  if (names.length === 0) return [];
  const message = `${name} may have the only data of ${names.join(", ")}, which would be deleted`;
  return [{ kind: "only_data_deleted", subject: name, message, hint: "to leave it on the host, leave out --volumes" }];
}

/** Explains what happens to the node's data. `copies` is given if the volumes are deleted. */
async function printConsequences(
  context: CliContext,
  node: NodeView,
  copies: readonly CopyRiskView[] | undefined,
): Promise<void> {
  const boundVolumes = await findBoundVolumes(context, node);
  // The dangers name the services that still run.
  if (boundVolumes.length > 0 && (copies !== undefined || node.presence !== "ready" || node.availability === "drain")) {
    printInfo(
      context,
      copies !== undefined
        ? `the data of these services is deleted: ${formatBoundVolumes(boundVolumes)}`
        : `these services stop until the host is added again, because their data is there: ${formatBoundVolumes(boundVolumes)}`,
    );
    printInfo(
      context,
      node.presence === "ready"
        ? `  to move the data first: \`davit node drain ${node.name} --move-volumes\``
        : "  `davit status` names the second copies and backups from which they can start instead",
    );
  }
  for (const copy of copies ?? []) {
    const isListed = copy.kind === "current" && boundVolumes.some(({ volume }) => volume.name === copy.volume);
    if (!isListed) printInfo(context, describeDeletedCopy(copy));
  }
}

function describeDeletedCopy({ volume, node, kind, risk, reason }: CopyRiskView): string {
  if (kind === "kept") return `the old data of removed volume ${volume} is deleted, if this cluster has created it`;
  const data =
    kind === "old" || kind === "second"
      ? `the ${kind === "old" ? "old data" : "second copy"} of`
      : "the data of volume";
  const writes = kind === "old" && risk !== "covered" ? ", and it may have writes that exist nowhere else" : "";
  return `${data} ${volume} on ${node} is deleted${writes}${risk === "maybe_last" ? `\n  warning: ${reason}` : ""}`;
}
