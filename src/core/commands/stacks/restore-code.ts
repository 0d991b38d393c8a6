// Decides what a restore means for a stack's code, which stays: whether other images have written the data, which
// migrations then run again, and that a stack with another one's data stops. Pure.

import type { StackSnapshot } from "../../backups/cluster/stack-snapshots.ts";
import { finalVersionOf, servicesOfStack } from "../../facts/cluster/deployments.ts";
import { servicesAwaiting, upToDateTasks } from "../../facts/services/completion.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { runsOutdatedTask } from "../../facts/stacks/change-result.ts";
import { currentHistoryOf } from "../../facts/stacks/deployment-history.ts";
import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { shortReference } from "../../model/services/image.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { hasOtherImage } from "../backups/new-code.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, standardEvent } from "../base/command.ts";
import { withResumeRequest } from "../services/retry-rollout.ts";
import { restartedService } from "../services/services.ts";
import { stoppedService } from "../services/stop-start.ts";

export type RestoredCode = {
  /** The images that have written the data, and that the stack does not run. Absent if davit no longer knows. */
  readonly otherImages?: readonly string[];
  readonly migrations: readonly Service[];
};

export function restoredCodeOf(state: State, stack: string, from: string, snapshot: StackSnapshot): RestoredCode {
  const services = servicesOfStack(state, stack);
  const writers = writersOf(state, from, snapshot);
  const running = new Map(services.map((one) => [one.name.slice(stack.length), currentVersion(state, one)]));
  const others = writers?.filter((writer) => {
    const own = running.get(writer.spec.name.slice(from.length));
    return own !== undefined && hasOtherImage(writer, own);
  });
  const isSameCode = from === stack && others?.length === 0;
  const migrations = services.filter(
    (one) => servicesAwaiting(state, one).length > 0 && (!isSameCode || hasRunSince(state, one, snapshot.atMs)),
  );
  if (others === undefined) return { migrations };
  return {
    migrations,
    otherImages: [...new Set(others.map(({ spec }) => shortReference(spec.template.container.image)))],
  };
}

/** A stack that was removed and deployed again counts its deployments from 1, so the number alone is not enough. */
function writersOf(state: State, from: string, { parts, atMs }: StackSnapshot): readonly ServiceVersion[] | undefined {
  const deployment = currentHistoryOf(state, from).find(({ number }) =>
    parts.every((part) => part.deployment === number),
  );
  if (deployment === undefined || deployment.createdAtMs > atMs) return undefined;
  const versions = deployment.services.flatMap(
    (one) => state.serviceVersion.get(versionKey(one.id, finalVersionOf(one))) ?? [],
  );
  return versions.length === deployment.services.length ? versions : undefined;
}

/** A migration changes with its command or its files too, and a backup may have come just before it. */
function hasRunSince(state: State, migration: Service, atMs: number): boolean {
  const endedLater = ({ id }: { readonly id: string }): boolean =>
    (state.taskStatus.get(id)?.stateAtMs ?? Infinity) > atMs;
  return migration.updatedAtMs > atMs || upToDateTasks(state, migration).some(endedLater);
}

/** After the stop, all tasks would get the newest version, also where an update has failed and the old one serves. */
export function halfUpdatedService(state: State, stack: string): Service | undefined {
  return servicesOfStack(state, stack).find((one) => !isJobMode(one.mode) && runsOutdatedTask(state, one));
}

/**
 * A version that has failed on the newer data gets another attempt. A copy has the passwords and queues of the other
 * stack, so it stays stopped.
 */
export function changeCodeForRestore(
  state: State,
  nowMs: number,
  { stack, restore }: DataRollback,
): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const service of servicesOfStack(state, stack)) {
    const stops = restore?.from !== stack && service.stopped !== true;
    const restarted = restore?.migrations.includes(service.id)
      ? restartedService(service, "runs again on restored data", nowMs)
      : withResumeRequest(state, service);
    const next = stops ? stoppedService(state, restarted, nowMs) : restarted;
    if (next !== service) changeSet.replace("service", service, next);
    if (stops) changeSet.addEvent(standardEvent("service.stopped", service, `it gets the data of ${restore?.from}`));
  }
  return changeSet.finish(undefined);
}
