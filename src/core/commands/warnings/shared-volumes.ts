// Warns if several tasks of one service write to the same volume or folder. Some programs support that, but most
// databases would lose data. Pure.

import { currentVersion } from "../../facts/services/current-version.ts";
import { needsStopFirst } from "../../facts/services/stop-first.ts";
import { unpinnedLine } from "../../facts/volumes/host-folders.ts";
import { tyingDataOf } from "../../facts/volumes/local-data.ts";
import { type CommonData, commonDataOf, mostTasksOf } from "../../facts/volumes/shared-data.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

/** With this placeholder, no two tasks have the same folder. */
const OWN_FOLDER = /\{\{\s*\.Task\.ID\b/;

/** Returns the warning, or undefined if at most one task at a time writes to each volume. */
export function sharedVolumeWarning(spec: ServiceSpec, configurationNames: readonly string[] = []): string | undefined {
  const { name, template } = spec;
  const taskCount = mostTasksOf(spec);
  if (taskCount < 2) return undefined;
  const writableVolumes = template.container.mounts.flatMap((mount) =>
    mount.kind === "volume" &&
    !mount.readOnly &&
    mount.perReplica !== true &&
    !configurationNames.includes(mount.volume)
      ? [mount.volume]
      : [],
  );
  if (writableVolumes.length === 0) return undefined;
  const volumes = [...new Set(writableVolumes)].join(", ");
  return `${name}: ${taskCount} tasks share volume ${volumes}, which can damage a database: set 'replicas: 1' unless the program supports shared files`;
}

/** Warns of two tasks on a host's folder. On a volume they never overlap, and an image's volume is new for each. */
export function overlapWarning(spec: ServiceSpec): string | undefined {
  const cause = overlapCauseOf(spec);
  if (cause === undefined || isJobMode(spec.mode) || needsStopFirst(spec.template)) return undefined;
  const folders = tyingDataOf(spec).filter(({ source }) => !OWN_FOLDER.test(source));
  if (folders.length === 0) return undefined;
  const sources = [...new Set(folders.map(({ source }) => source))].join(", ");
  return `${spec.name}: ${cause} old and new tasks side by side, and both write to ${sources}, which can damage a database. Leave that setting out: the old task then stops first. If the program supports shared files, set ${unpinnedLine(folders)}`;
}

/** Returns the host folders to which an only replica's old and new task would both write in the update that begins. */
export function foldersWithOverlap(before: State, after: State): readonly CommonData[] {
  return commonDataOf(after).filter(({ service, spec, place }) => {
    const earlier = before.service.get(service.id);
    if (earlier === undefined || place.kind !== "hostFolder" || mostTasksOf(spec) !== 1) return false;
    const startsFirst = spec.update.strategy !== undefined || spec.update.order === "start-first";
    const replacesTask = currentVersion(before, earlier).templateHash !== currentVersion(after, service).templateHash;
    return startsFirst && replacesTask && overlapWarning(spec) !== undefined;
  });
}

function overlapCauseOf({ update, rollback }: ServiceSpec): string | undefined {
  if (update.strategy !== undefined) return `${update.strategy.kind} updates run`;
  if (update.order === "start-first") return "update_config.order: start-first runs";
  return rollback.order === "start-first" ? "rollback_config.order: start-first runs" : undefined;
}
