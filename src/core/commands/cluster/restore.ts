// Maintains the list of items that are missing after the coordinator was restored from a backup. A deployment, an image
// push or a new secret value removes the matching entry, and the user can dismiss the rest. Pure.

import { DavitError } from "../../base/errors.ts";
import { itemsMissingAfterRestore } from "../../facts/cluster/missing-items.ts";
import { clusterAfter, clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { mountsVolume } from "../../facts/volumes/volume-users.ts";
import type { MissingItem } from "../../model/cluster/restore.ts";
import { replaceList } from "../../model/lists.ts";
import type { Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { type Command, type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";

/** Adds to a command's outcome the removal of the entries that the command resolves. */
export function withMissingItemsResolved<Result>(
  state: State,
  isResolved: (item: MissingItem) => boolean,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  if (!itemsMissingAfterRestore(state).some(isResolved)) return outcome;
  const cluster = clusterAfter(state, outcome.changes);
  if (cluster.restore === undefined) return outcome;
  const restore = { ...cluster.restore, missing: cluster.restore.missing.filter((item) => !isResolved(item)) };
  return { ...outcome, changes: [...outcome.changes, putCluster({ ...cluster, restore })] };
}

/**
 * Records that `davit takeover` replaced the coordinator on `nodeName` while that coordinator was running without its
 * standby. The changes that it accepted in that time are lost, and users get a warning.
 */
export function recordReplacedCoordinator(state: State, nodeName: string): CommandOutcome<undefined> {
  const cluster = clusterOf(state);
  if (cluster.restore?.replacedCoordinator === nodeName) return unchanged(undefined);
  // The user may have dismissed the takeover's warnings before the replaced coordinator's machine came back.
  const earlier = cluster.restore ?? { isTakeover: true, missing: [], uncheckedServices: [], uncheckedNodes: [] };
  const restore = { ...earlier, replacedCoordinator: nodeName };
  const event = {
    type: "coordinator.replaced",
    subject: { kind: "cluster", id: cluster.id, name: cluster.name },
    message: `the coordinator on ${nodeName} had been working alone, and the changes that it accepted in that time are lost`,
  };
  return outcomeOf(undefined, [putCluster({ ...cluster, restore })], [event]);
}

/** Deletes the record of the last restore, and returns the entries that were not resolved. Throws `not_found`. */
export function dismissRestoreWarnings(): Command<readonly MissingItem[]> {
  return (state) => {
    const { restore, ...cluster } = clusterOf(state);
    if (restore === undefined)
      throw new DavitError("not_found", "there are no warnings of a restore to dismiss", {
        hint: "list the cluster's problems: `davit status`",
      });
    const possiblyUsedIds = [...state.volume.values()]
      .filter((volume) => state.possiblyUsedVolume.has(volume.id) || mayHaveLostUser(state, volume))
      .map(({ id }) => id);
    const event = {
      type: "coordinator.restore_dismissed",
      subject: { kind: "cluster", id: cluster.id, name: cluster.name },
      message: "the warnings of the last restore were dismissed",
    };
    return outcomeOf(
      restore.missing,
      [putCluster(cluster), ...replaceList(state, "possiblyUsedVolume", possiblyUsedIds)],
      [event],
    );
  };
}

function mayHaveLostUser(state: State, volume: Volume): boolean {
  const lacksChanges = itemsMissingAfterRestore(state).some(
    (item) =>
      item.kind === "service" && (item.stack === volume.stack || item.uses?.volumes.includes(volume.name) === true),
  );
  return lacksChanges && !state.service.values().some((service) => mountsVolume(state, service, volume));
}
