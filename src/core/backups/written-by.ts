// Says which deployment and images have written the data that a backup is about to save. A user needs that to choose a
// backup which an earlier version can read. Pure.

import { optionalField } from "../base/optional-field.ts";
import { dataRollbackOf } from "../facts/cluster/data-rollbacks.ts";
import { specOf } from "../facts/services/current-version.ts";
import { templateOf } from "../facts/services/tasks.ts";
import { currentHistoryOf } from "../facts/stacks/deployment-history.ts";
import { mayHaveNewerDataAgain } from "../facts/stacks/returned-data.ts";
import { servicesMounting } from "../facts/volumes/volume-users.ts";
import type { Service, Volume } from "../model/records.ts";
import type { WrittenBy } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";

type UsedData = { readonly stack: string | undefined; readonly services: readonly Service[] };

/** The services of other stacks are left out, because a confined token may list these backups. */
export function writtenByOf(state: State, { stack, services }: UsedData): WrittenBy {
  const own = services.filter((one) => one.oneOffSourceId === undefined && (one.stack ?? stack) === stack);
  const deployment = stack === undefined ? undefined : currentHistoryOf(state, stack).at(-1)?.number;
  // The data that a user has put back after a rollback is not that of the rollback's versions.
  if (
    stack !== undefined &&
    dataRollbackOf(state, stack)?.deployment === deployment &&
    mayHaveNewerDataAgain(state, stack)
  )
    return {};
  const images = [...new Set(own.flatMap((service) => lastImagesOf(state, service)))].sort();
  return { ...optionalField("deployment", deployment), images };
}

export function volumeWrittenBy(state: State, volume: Volume): WrittenBy {
  const services = servicesMounting(state, volume);
  return writtenByOf(state, { stack: volume.stack ?? services[0]?.stack, services });
}

/** The tasks decide, because the image of the current version may not have started yet. */
function lastImagesOf(state: State, service: Service): readonly string[] {
  const started = [...state.task.values()]
    .filter(({ serviceId }) => serviceId === service.id)
    .flatMap((task) => {
      const status = state.taskStatus.get(task.id);
      const image = templateOf(state, task)?.container.image;
      if (status?.startedAtMs === undefined || image === undefined) return [];
      return { image, startedAtMs: status.startedAtMs, isRunning: status.state === "running" };
    })
    .sort((a, b) => a.startedAtMs - b.startedAtMs);
  if (started.length === 0) return [specOf(state, service).template.container.image];
  return started.filter((task) => task.isRunning || task === started.at(-1)).map(({ image }) => image);
}
