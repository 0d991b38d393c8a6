// Remembers which volumes their owners have removed. A new volume of such a name is meant to start empty, although the
// cluster's repository still has backups of it. Pure.

import { clusterBackupOf } from "../../backups/cluster/entries.ts";
import { listOf, replaceList } from "../../model/lists.ts";
import type { Command } from "../base/command.ts";

/** Far more than a cluster removes while its repository keeps their backups. */
const MAX_DELETED_NAMES = 2_000;

export function recordDeletedVolumes<Result>(command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const names = outcome.changes.flatMap((change) => {
      const volume = change.op === "delete" && change.kind === "volume" ? state.volume.get(change.id) : undefined;
      return volume === undefined || (volume.expiresAtMs ?? volume.originalName) !== undefined ? [] : volume.name;
    });
    if (names.length === 0 || clusterBackupOf(state) === undefined) return outcome;
    const others = listOf(state, "deletedVolume").filter((name) => !names.includes(name));
    const changes = replaceList(state, "deletedVolume", [...others, ...names].slice(-MAX_DELETED_NAMES));
    return { ...outcome, changes: [...outcome.changes, ...changes] };
  };
}
