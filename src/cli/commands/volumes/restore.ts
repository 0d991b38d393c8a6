// Defines `davit volume restore`, which replaces the data of volumes with their backups. With all volumes of a service
// whose node is lost, it brings that service back.

import { buildCommand } from "@stricli/core";
import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, ignoreNotFound } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { restoreDataWarnings } from "#core/facts/volumes/restore-warnings.ts";
import { checkServicesWait, isBeyondRecovery, mayAdoptOldData } from "#core/volumes/restore-together.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { VOLUME_REFS } from "../../base/refs.ts";
import {
  warnIfLeavingHostData,
  warnIfTargetHasBackups,
  warnOfUnmetConstraints,
} from "../../operations/volumes/node-change-warnings.ts";
import { printTransferOutcome, waitForData, waitForServicesOf } from "../../operations/volumes/wait-for-transfer.ts";
import {
  BACKUP_WAIT_FLAGS,
  type BackupWaitFlags,
  endedEarlyError,
  findRemovedVolume,
  NODE_FLAG,
  rethrowWithFromFlagHint,
  SOURCE_FLAGS,
  type SourceFlags,
  sourceOf,
  waitForRun,
} from "./backup.ts";
import { DELETE_PREVIOUS_FLAG } from "./data.ts";
import { type BackupChoice, checkBackup } from "./restore-checks.ts";

type RestoreFlags = BackupWaitFlags &
  SourceFlags & {
    readonly snapshot?: string;
    readonly node?: string;
    readonly yes: boolean;
    readonly deletePrevious: boolean;
    readonly cancel: boolean;
  };

/** davit volume restore VOLUME… */
export const volumeRestore = buildCommand<RestoreFlags, string[], CliContext>({
  docs: {
    brief: "replace the data of a volume with a backup",
    fullDescription:
      "davit first copies the backup next to the volume, while the volume's services keep running. Then the services restart with the restored data. If the volume's node is lost, --node restores the backup on another node and starts the services there. Then name all volumes of those services: one that has no backup starts EMPTY. With --from, the command also works before the stack is deployed: davit volume restore shop_data --from n2:/srv/backups --node n1.",
  },
  parameters: {
    positional: VOLUME_REFS,
    flags: {
      snapshot: stringFlag("ID", "ID of the backup (default: the last good one)"),
      node: { ...NODE_FLAG, brief: "node to restore it to (default: the volume's current node)" },
      ...SOURCE_FLAGS,
      deletePrevious: DELETE_PREVIOUS_FLAG,
      cancel: booleanFlag("cancel the restore that is under way; Ctrl-C does not"),
      yes: YES_FLAG,
      ...BACKUP_WAIT_FLAGS,
    },
    aliases: { y: "yes" },
  },
  async func(flags, ...refs) {
    if (flags.cancel) for (const ref of refs) await cancelRestore(this, ref);
    else await restore(this, [...new Set(refs)], flags);
  },
});

/** With --from, a volume need not exist. */
type Target = { readonly ref: string; readonly volume: VolumeView | undefined };

async function restore(context: CliContext, refs: readonly string[], flags: RestoreFlags): Promise<void> {
  const client = await context.client();
  const node = flags.node === undefined ? undefined : (await client("GET /v1/nodes/{ref}", { ref: flags.node })).name;
  const choice = {
    ...optionalField("snapshot", flags.snapshot),
    ...optionalField("node", node),
    ...optionalField("from", sourceOf(flags) ?? (await sourceIfRemoved(context, refs))),
  };
  const targets = await Promise.all(refs.map((ref) => findTarget(context, ref, choice)));
  const volumes = targets.flatMap(({ volume }) => volume ?? []);
  const emptied = refs.length === 1 ? [] : await checkSeveral(context, volumes, choice, flags);
  const restored = targets.filter(({ volume }) => volume === undefined || !emptied.includes(volume));
  if (node !== undefined) await warnOfTarget(context, volumes, node);
  const question = await prepareQuestion(context, restored, emptied, choice);
  const consent = new Consent(context, flags);
  await consent.approve(question);
  const body = { ...choice, ...(flags.deletePrevious && { deletePrevious: true }) };
  const runs = new Map<string, VolumeBackupView>();
  for (const { ref } of restored) runs.set(ref, await client("POST /v1/volumes/{ref}/restore", { ref, body }));
  if (!(await waitForRestores(context, runs, flags))) return;
  // This comes last, so that a failed restore gives up no data.
  if (node !== undefined) for (const volume of emptied) await startEmpty(context, consent, volume, node);
  for (const { ref } of targets.filter(hasFurtherServices)) if (!(await waitForServicesOf(context, ref, flags))) return;
}

/** A source without a repository means the cluster's own backup. */
async function sourceIfRemoved(context: CliContext, refs: readonly string[]): Promise<BackupChoice["from"]> {
  const found = await Promise.all(refs.map((ref) => findRemovedVolume(context, ref)));
  return found.every((snapshots) => snapshots.length > 0) ? {} : undefined;
}

function hasFurtherServices({ volume }: Target, index: number, all: readonly Target[]): boolean {
  const earlier = all.slice(0, index).flatMap((one) => one.volume?.services ?? []);
  return index === 0 || volume?.services?.some((service) => !earlier.includes(service)) === true;
}

async function findTarget(context: CliContext, ref: string, { from }: BackupChoice): Promise<Target> {
  const client = await context.client();
  const onError = from === undefined ? rethrowWithFromFlagHint(`restore ${ref}`) : ignoreNotFound;
  return { ref, volume: await client("GET /v1/volumes/{ref}", { ref }).catch(onError) };
}

/** Throws unless the volumes can be restored together. Returns those that start empty. */
async function checkSeveral(
  context: CliContext,
  volumes: readonly VolumeView[],
  { snapshot = "latest", node, from }: BackupChoice,
  { detach }: BackupWaitFlags,
): Promise<readonly VolumeView[]> {
  if (snapshot !== "latest" || from?.volume !== undefined)
    throw new DavitError("invalid_input", "--snapshot and --from-volume are for one volume", {
      hint: "to return all data of a stack to one time, see `davit stack snapshots STACK`. For volumes with backups of their own, run `davit stop`, restore them one by one, and run `davit start`",
    });
  const client = await context.client();
  const active = (await client("GET /v1/services")).flatMap(({ name, stopped }) => (stopped === true ? [] : name));
  checkServicesWait(volumes, node, active);
  if (from !== undefined) return [];
  const lost = node === undefined ? [] : await findLostVolumes(context, volumes, node);
  const emptied = lost.length < volumes.length ? lost : [];
  const unknown = volumes.find((volume) => volume.backup === undefined && !emptied.includes(volume));
  if (unknown !== undefined)
    throw new DavitError("conflict", `cannot restore ${unknown.name}: davit knows no backups of it`, {
      hint: "leave it out. If its data is lost, `davit status` shows what is left of it",
    });
  if (detach && emptied.length > 0)
    throw new DavitError("invalid_input", "a volume without a backup can start empty only after the restore", {
      hint: "leave out --detach",
    });
  return emptied;
}

/** A repository may have backups of which davit does not know, so it is asked too. */
async function findLostVolumes(
  context: CliContext,
  volumes: readonly VolumeView[],
  node: string,
): Promise<readonly VolumeView[]> {
  const client = await context.client();
  const readyNodes = (await client("GET /v1/nodes")).flatMap(({ name, presence }) =>
    presence === "ready" ? name : [],
  );
  const lost: VolumeView[] = [];
  for (const volume of volumes.filter((one) => isBeyondRecovery(one, readyNodes))) {
    const snapshots = await client("GET /v1/volumes/{ref}/snapshots", { ref: volume.id, node }).catch(ignoreNotFound);
    if ((snapshots ?? []).length === 0) lost.push(volume);
  }
  return lost;
}

/** Warns if the target node does not suit the volumes' services. */
async function warnOfTarget(context: CliContext, volumes: readonly VolumeView[], node: string): Promise<void> {
  const [first] = volumes;
  if (first === undefined) return;
  const client = await context.client();
  const together = { ...first, services: [...new Set(volumes.flatMap(({ services = [] }) => services))] };
  await warnOfUnmetConstraints(context, together, node);
  const others = (await client("GET /v1/volumes")).filter(({ id }) => !volumes.some((named) => named.id === id));
  for (const warning of new Set(volumes.flatMap((volume) => restoreDataWarnings(volume, others, node))))
    printInfo(context, `warning: ${warning}`);
  for (const volume of volumes) warnIfTargetHasBackups(context, volume, node);
  await warnIfLeavingHostData(context, together, node);
}

/** Prints the warnings about each volume's new data, and returns the question. */
async function prepareQuestion(
  context: CliContext,
  restored: readonly Target[],
  emptied: readonly VolumeView[],
  choice: BackupChoice,
): Promise<string> {
  const parts: string[] = [];
  for (const { ref, volume } of restored)
    parts.push(`of ${ref} with ${await checkBackup(context, ref, choice, volume)}`);
  for (const { name } of emptied) {
    printInfo(context, `warning: ${name} has no backup, so it starts EMPTY. Its data stays on its node as old data`);
    parts.push(`of ${name} with an empty volume`);
  }
  if (emptied.length > 0 && restored.some(({ volume }) => volume?.backup?.intendedConsistency === "before"))
    printInfo(
      context,
      "  if the backup has a dump, stop the database's clients first, and load the dump before the next backup replaces it",
    );
  return `Replace the current data ${parts.join(", and ")}?`;
}

/** Returns false if the restores continue in the background. */
async function waitForRestores(
  context: CliContext,
  runs: ReadonlyMap<string, VolumeBackupView>,
  flags: BackupWaitFlags,
): Promise<boolean> {
  const client = await context.client();
  for (const [index, [ref, requested]] of [...runs].entries()) {
    if (!(await waitForRun(context, ref, requested, flags))) {
      printInfo(
        context,
        `  to cancel it: \`davit volume restore ${[...runs.keys()].slice(index).join(" ")} --cancel\``,
      );
      return false;
    }
    const volume = await client("GET /v1/volumes/{ref}", { ref });
    await printRestoredSnapshot(context, volume, requested.run?.since ?? "");
    if (!(await waitForData(context, volume, flags))) return false;
  }
  return true;
}

/** Names the node if it can, because a service that mounts only this volume could otherwise take it elsewhere. */
async function startEmpty(context: CliContext, consent: Consent, volume: VolumeView, node: string): Promise<void> {
  const client = await context.client();
  const body = mayAdoptOldData(volume, await client("GET /v1/volumes"), node) ? {} : { node };
  await consent.send((options) => client("POST /v1/volumes/{ref}/forget", { ref: volume.id, body }, options));
  printResult(context, `volume ${volume.name} starts without its data`);
}

async function cancelRestore(context: CliContext, ref: string): Promise<void> {
  const client = await context.client();
  await client("DELETE /v1/volumes/{ref}/restore", { ref });
  const { id } = await client("GET /v1/volumes/{ref}", { ref });
  await printTransferOutcome(context, id, ["volume.restore_cancelled"]);
}

/**
 * Prints which snapshot (backup) was restored. It reads this from the volume's last restore event. Throws if there is
 * none since the request, because another restore has taken its place.
 */
async function printRestoredSnapshot(context: CliContext, { id, name }: VolumeView, since: string): Promise<void> {
  const client = await context.client();
  let message: string | undefined;
  for await (const event of client.events({ past: true, type: "volume.restoring" }))
    if (event.subject.id === id && event.at >= since) message = event.message;
  if (message === undefined) throw endedEarlyError("restore", name);
  printInfo(context, message);
}
