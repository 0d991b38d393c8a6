// Defines the actions that a user can perform on a volume, each with its confirmation dialog.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatDuration } from "#client/units.ts";
import type { SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { consistencyWarning, newestOfOneMoment } from "#core/backups/consistency.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { promotionWarnings } from "#core/facts/volumes/promotion-warnings.ts";
import { restoreTargetWarnings } from "#core/facts/volumes/restore-warnings.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { volumeTrouble } from "../../model/volume-trouble.ts";
import { isAdmin, mayChange, nowMs, useAsyncValue } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { Store } from "../data/store.ts";
import { DateTime, DefinitionList, FailureNotice } from "./components.tsx";
import type { DialogAction } from "./dialog.tsx";

/** The start time of the last operation that this tab has requested, by volume id. */
export const operationStartTimeStore = new Store<ReadonlyMap<string, string>>(new Map());

async function startOperation(id: string, request: Promise<VolumeBackupView>): Promise<void> {
  const { run } = await request;
  if (run !== undefined) operationStartTimeStore.set(new Map(operationStartTimeStore.value).set(id, run.since));
}

/** Whether the user may start an operation now. Only one backup, restore or transfer runs per volume at a time. */
export function mayStartOperation(volume: VolumeView): boolean {
  return mayChange(volume) && volume.backup?.run === undefined && volume.transfer === undefined;
}

/** Returns undefined for a volume that has no data of its own on a node, or that only an admin can back up. */
export function backupAction(volume: VolumeView): DialogAction | undefined {
  const { id: ref, name, nodes, driver, replaced, backup, protection } = volume;
  if (nodes.length === 0 || driver !== "local" || replaced !== undefined) return undefined;
  const [plan] = protection?.plans ?? [];
  if (plan?.isOfCluster === true) return clusterBackupAction(plan.repository);
  const repository = backup?.repository;
  const mayBeMistyped = backup?.cron === undefined && protection?.failures.some((one) => one.repository === repository);
  return {
    buttonLabel: "Back up now",
    subject: name,
    effectText: `davit copies the volume to ${repository ?? "a repository, which later backups also use"}. Its services may pause briefly.`,
    successMessage: `The backup of ${name} has started`,
    fields: (
      <>
        {nodes.length > 1 && <NodeField label="Back up the data on" names={nodes} />}
        {(repository === undefined || mayBeMistyped) && <RepositoryField value={repository} />}
      </>
    ),
    run: (field) => {
      const [enteredRepository, node] = [field("repository").trim(), field("node")];
      const body = { ...(enteredRepository && { repository: enteredRepository }), ...(node && { node }) };
      return startOperation(ref, callApi("POST /v1/volumes/{ref}/backup", { ref, body }));
    },
  };
}

function clusterBackupAction(repository: string): DialogAction | undefined {
  if (!isAdmin()) return undefined;
  return {
    buttonLabel: "Back up now",
    subject: "the whole cluster",
    effectText: `davit backs up all stacks to ${repository}. Their services may pause briefly.`,
    successMessage: "The backup of the cluster has started",
    run: () => callApi("POST /v1/cluster-backup/runs", { body: {} }),
  };
}

function RepositoryField({ value }: { readonly value: string | undefined }): VNode {
  return (
    <>
      <label>
        Repository
        <input
          name="repository"
          defaultValue={value}
          required
          placeholder="NODE:/srv/backups"
          autocapitalize="off"
          spellcheck={false}
        />
      </label>
      <p class="dim">
        Name a folder of another node, so that the backups survive the loss of this one. They are encrypted, and the
        cluster's recovery key opens them. Schedules, SFTP and S3 are set under x-davit.backup in the Compose file.
      </p>
    </>
  );
}

type NodeFieldProps = {
  readonly label: string;
  readonly names: readonly string[];
  readonly onSelect?: (name: string) => void;
};

function NodeField({ label, names, onSelect }: NodeFieldProps): VNode {
  return (
    <label>
      {label}
      <select name="node" required onInput={(event) => onSelect?.(event.currentTarget.value)}>
        <option value="">Choose a node</option>
        {names.map((name) => (
          <option>{name}</option>
        ))}
      </select>
    </label>
  );
}

export function testRestoreAction({ id: ref, name, backup }: VolumeView): DialogAction | undefined {
  if (backup?.lastAt === undefined) return undefined;
  return {
    buttonLabel: "Test the last backup",
    confirmLabel: "Test",
    subject: name,
    effectText:
      "davit restores the last good backup beside the volume, compares the two, tries to start its services on the copy, and deletes the copy. The volume does not change, but its disk needs space for the copy.",
    successMessage: `The test restore of ${name} has started`,
    run: () => startOperation(ref, callApi("POST /v1/volumes/{ref}/backup/verify", { ref })),
  };
}

/** Returns undefined unless the user may promote the volume's second copy, and that would mend its trouble. */
export function promoteAction(cluster: Cluster, volume: VolumeView): DialogAction | undefined {
  const { id: ref, name, copy } = volume;
  if (copy?.at === undefined || !mayChange(volume) || volumeTrouble(cluster, volume)?.remedy !== "promote")
    return undefined;
  const ageOf = (time: string): string => formatDuration(Math.max(0, nowMs() - Date.parse(time)));
  const [volumes, nodes] = [[...cluster.volumes.values()], [...cluster.nodes.values()]];
  return {
    buttonLabel: "Promote the second copy",
    confirmLabel: "Use the copy",
    subject: name,
    effectText: `Its services start on ${copy.node} with the second copy, which is ${ageOf(copy.at)} old. Whatever was written later will not be in the volume.`,
    isDestructive: true,
    successMessage: `${name} is used on ${copy.node} from now on`,
    fields: (
      <>
        {promotionWarnings(volume, { volumes, nodes, formatAge: ageOf }).map((warning) => (
          <p class="notice bad">{warning}</p>
        ))}
        <ConstraintWarnings volume={volume} node={copy.node} />
      </>
    ),
    run: () => callApi("POST /v1/volumes/{ref}/promote", { ref }, volume.index),
  };
}

/** If no node with the volume's data answers, the user chooses the node to which the backup is restored. */
export function restoreAction(
  cluster: Cluster,
  volume: VolumeView,
  snapshot: SnapshotView,
  snapshots: readonly SnapshotView[],
): DialogAction {
  const { id, at, bytes, isIncomplete } = snapshot;
  const [warning, better] = [consistencyWarning(snapshot, snapshots, volume.backup), newestOfOneMoment(snapshots)];
  const { id: ref, name, nodes } = volume;
  const readyNodes = sortedByName(cluster.nodes.values()).flatMap((node) =>
    node.presence === "ready" ? node.name : [],
  );
  const needsNode = !nodes.some((node) => readyNodes.includes(node));
  const staleDataNotice = needsNode
    ? `It stays on ${nodes.join(", ")} as old data`
    : `It stays as old data in a volume named ${name}.replaced-…`;
  return {
    buttonLabel: "Restore",
    confirmLabel: "Replace the data",
    subject: name,
    effectText: `This backup replaces all data of ${name}. Whatever was written after the backup will no longer be in the volume.`,
    isDestructive: true,
    successMessage: `The restore of ${name} has started`,
    fields: (
      <>
        <DefinitionList
          properties={{ Backup: id, "Made at": <DateTime at={at} />, Size: bytes !== undefined && formatBytes(bytes) }}
        />
        {isIncomplete && <p class="notice bad">This backup failed, and lacks the files that could not be read.</p>}
        {warning && (
          <p class="notice warn">
            Note that {warning}. {better && `The newest crash-consistent backup is ${better.id}.`}
          </p>
        )}
        <p>davit downloads the backup first. {describeRestart(volume)}</p>
        {nodes.length > 0 && (
          <p>
            The current data is not deleted. {staleDataNotice}, and you can switch back to it on this page until you run
            davit volume prune.
          </p>
        )}
        {needsNode && <RestoreTargetField volume={volume} names={readyNodes} />}
      </>
    ),
    run: (field) => {
      const body = { snapshot: id, ...(needsNode && { node: field("node") }) };
      return startOperation(ref, callApi("POST /v1/volumes/{ref}/restore", { ref, body }, volume.index));
    },
  };
}

function RestoreTargetField({
  volume,
  names,
}: {
  readonly volume: VolumeView;
  readonly names: readonly string[];
}): VNode {
  const [node, setNode] = useState("");
  return (
    <>
      <NodeField label="No node with its data answers. Restore it to" names={names} onSelect={setNode} />
      {node !== "" && <ConstraintWarnings volume={volume} node={node} />}
    </>
  );
}

type ConstraintWarningsProps = { readonly volume: VolumeView; readonly node: string; readonly refreshKey?: string };

/**
 * Shows a warning for each service that uses the volume but is not allowed to run on the node. It checks again when
 * `refreshKey` changes.
 */
export function ConstraintWarnings({ volume, node, refreshKey }: ConstraintWarningsProps): VNode {
  const { services = [] } = volume;
  const { value = [], failure } = useAsyncValue(
    () => Promise.all(services.map((ref) => callApi("GET /v1/services/{ref}/explain", { ref }))),
    [services.join(), refreshKey],
  );
  return (
    <>
      <FailureNotice failure={failure} />
      {restoreTargetWarnings(value, node).map((warning) => (
        <p class="notice bad" role="alert">
          {warning}.
        </p>
      ))}
    </>
  );
}

function describeRestart({ services = [] }: VolumeView): string {
  return services.length === 0
    ? "No service uses the volume."
    : `Then it stops ${services.join(", ")} and starts ${services.length === 1 ? "it" : "them"} again with that data.`;
}

/** A volume's outdated data. It is either a separate volume (`ref` is that volume's id), or an old copy on `node`. */
export type StaleData = {
  readonly ref: string;
  readonly description: string;
  readonly node: string | undefined;
  readonly lastUsedAt: string | undefined;
};

export function switchToStaleDataAction(volume: VolumeView, { ref, description, node }: StaleData): DialogAction {
  const isOldCopy = ref === volume.id && node !== undefined;
  let otherVolumes: readonly string[] = [];
  return {
    buttonLabel: "Switch back",
    confirmLabel: "Replace the data",
    subject: volume.name,
    effectText: `davit makes ${description} on ${node} the data of ${volume.name}. ${describeRestart(volume)} The current data stays as old data.`,
    isDestructive: true,
    loadPlan: async () => {
      const plan = await callApi("POST /v1/volumes/{ref}/use", { ref, body: isOldCopy ? { node } : {}, dryRun: true });
      otherVolumes = plan.switchesWith?.flatMap(({ volumes }) => volumes) ?? [];
      const content = otherVolumes.length > 0 && (
        <p class="notice bad">
          This also takes {otherVolumes.join(", ")} back to the data on {node}.
        </p>
      );
      return { content, terms: otherVolumes };
    },
    run: () => {
      const body = isOldCopy ? { node, otherVolumes } : {};
      return callApi("POST /v1/volumes/{ref}/use", { ref, body });
    },
  };
}
