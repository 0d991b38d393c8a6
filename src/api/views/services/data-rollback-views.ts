// Builds the views of a stack's backups, and of the rollback or restore that gives it one of them.

import type { DataRollbackView } from "#contract/services/data-rollbacks.ts";
import type { StackSnapshotView } from "#contract/services/stack-restores.ts";
import type { StackSnapshot } from "#core/backups/cluster/stack-snapshots.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { waitReasonOf } from "#core/commands/stacks/data-rollback-stages.ts";
import type { DataRollback } from "#core/model/cluster/data-rollback.ts";
import type { World } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";

export function stackSnapshotView({ id, atMs, parts, live, isBeforeUpdate }: StackSnapshot): StackSnapshotView {
  const sizes = parts.flatMap(({ bytes }) => bytes ?? []);
  return {
    id,
    at: toIsoTime(atMs),
    ...(isBeforeUpdate && { isBeforeUpdate }),
    data: parts.map(({ label }) => label),
    live,
    ...(sizes.length === parts.length && { bytes: sizes.reduce((sum, bytes) => sum + bytes, 0) }),
    ...optionalField("deployment", parts[0]?.deployment),
  };
}

export function dataRollbackView(world: World, rollback: DataRollback): DataRollbackView {
  const { stack, stage, returnsTo, backupId, backupAtMs, failure, items, restore } = rollback;
  return {
    stack,
    stage,
    ...optionalField("message", stage === "failed" ? failure : waitReasonOf(world, rollback)),
    ...(restore && {
      restoresFrom: restore.from,
      migrations: restore.migrations.flatMap((id) => world.state.service.get(id)?.name ?? []),
    }),
    returnsTo,
    backup: backupId,
    backupAt: toIsoTime(backupAtMs),
    items: items.map(({ kind, name, node, keptAs, state }) => ({
      kind,
      name,
      node,
      ...optionalField("keptAs", keptAs),
      ...(state === "given_up" && { isGivenUp: true }),
    })),
  };
}
