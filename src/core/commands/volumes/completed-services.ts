// Keeps a migration from running again only because its volumes have gone to another node with the same files. Its
// completed task cannot stay, because its container holds the copy that was left. Pure.

import { withCompletedVersions } from "../../facts/services/completed-versions.ts";
import { upToDateTasks } from "../../facts/services/completion.ts";
import { isCompleted, hasCompletedUnexpectedly } from "../../facts/services/tasks.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";

export function keepCompleted(state: State, changeSet: ChangeSet, volumes: readonly Volume[]): void {
  for (const service of new Set(volumes.flatMap((volume) => servicesMounting(state, volume)))) {
    const { mode, version, forceUpdateCount } = service;
    const completed = upToDateTasks(state, service).filter(
      (task) => task.desired === "running" && isCompleted(state, task) && !hasCompletedUnexpectedly(state, task),
    );
    if (mode.kind === "replicated" && completed.length > 0 && completed.length >= mode.replicas)
      changeSet.replace("service", service, {
        ...withCompletedVersions(state, service),
        skippedRun: { version, forceUpdateCount },
      });
  }
}
