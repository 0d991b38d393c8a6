// Records what the nodes know and a restored state still lacks after the running tasks were adopted. `davit status`
// shows this record, and deployments use it to refuse an older image or an older value of a secret. Pure.

import { missingItems } from "../commands/restore.ts";
import { secretNamed } from "../commands/stacks/stack-secrets.ts";
import { clusterOf } from "../facts/nodes.ts";
import { canonicalJson } from "../model/canonical.ts";
import type { Change } from "../model/records.ts";
import type { MissingSecret, RestoreRecord } from "../model/restore.ts";
import { secretUses } from "../model/secret.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import { describeUnknown, groupMissing } from "../problems/restore.ts";
import type { Adoption } from "./adopt.ts";
import { findMissingImages } from "./missing-images.ts";
import { dashboardNotes, findMissingServices } from "./missing-services.ts";
import { foundTasks, type NodeReports, tasksOfUnknownVersions } from "./reports.ts";

/** Returns `adoption` with the record added. `backupTime` is undefined if the coordinator keeps its own data. */
export function recordMissing(
  backup: State,
  reports: NodeReports,
  adoption: Adoption,
  backupTime: string | undefined,
): Adoption {
  const state = copyState(backup);
  applyChanges(state, adoption.changes);
  const images = findMissingImages(backup, reports);
  const items = [
    // The nodes have forgotten what an earlier restore found.
    ...missingItems(backup),
    ...findMissingServices(backup, state, reports),
    ...findMissingSecrets(backup, reports),
    ...images.missing,
  ];
  const runningIds = new Set(foundTasks(backup, reports).map(({ assignment }) => assignment.serviceId));
  const restore: RestoreRecord = {
    ...(backupTime === undefined ? {} : { backupTime }),
    missing: [...new Map(items.map((item) => [canonicalJson(item), item])).values()],
    uncheckedServices: [...state.service.values()]
      .flatMap(({ id, name, oneOffOf }) => (runningIds.has(id) || oneOffOf !== undefined ? [] : name))
      .sort(),
    uncheckedNodes: [...state.node.values()]
      .flatMap(({ id, name }) => (reports.get(id)?.images === undefined ? name : []))
      .sort(),
  };
  const record: Change = { op: "put", kind: "cluster", record: { ...clusterOf(state), restore } };
  return {
    changes: [...adoption.changes, ...images.changes, record],
    notes: [
      ...adoption.notes,
      ...dashboardNotes(state, reports),
      ...groupMissing(restore.missing).map(
        ({ title, reason, remedy }) => `the state lacks ${title}: ${reason}. ${remedy}`,
      ),
      describeUnknown(restore),
    ],
  };
}

/** Without a record, only its name shows whether a secret belongs to the stack: Compose puts the stack's name first. */
function findMissingSecrets(backup: State, reports: NodeReports): readonly MissingSecret[] {
  return tasksOfUnknownVersions(backup, reports).flatMap((task) =>
    secretUses(task.container)
      .filter(({ value }) => value !== undefined && !backup.secretValue.has(value))
      .map(({ secret: name }): MissingSecret => {
        const { stack } = secretNamed(backup, name) ?? (name.startsWith(`${task.stack}_`) ? task : {});
        return { kind: "secret", name, ...(stack === undefined ? {} : { stack }) };
      }),
  );
}
