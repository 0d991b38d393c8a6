// Records the services, secrets and images that nodes report but the restored state still lacks. `davit status`
// shows this record, and deployments use it to refuse an older image or an older value of a secret. Pure.

import { canonicalJson } from "../base/canonical.ts";
import { findSecretByName } from "../commands/access/secret-values.ts";
import { isActiveToken } from "../commands/access/tokens.ts";
import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { DASHBOARD_SERVICE_ID } from "../facts/access/dashboard.ts";
import { itemsMissingAfterRestore } from "../facts/cluster/missing-items.ts";
import { clusterOf } from "../facts/nodes/nodes.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import { secretUses } from "../model/access/secret.ts";
import type { MissingSecret, MissingService, RestoreRecord } from "../model/cluster/restore.ts";
import type { RoutesSection } from "../model/network/routes.ts";
import type { Change } from "../model/records.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import { describeUndetectableChanges, groupMissing } from "../problems/restore.ts";
import type { Adoption } from "./adopt.ts";
import { findMissingImages } from "./missing-images.ts";
import { dashboardNotes, findMissingServices } from "./missing-services.ts";
import {
  confinedStacksOf,
  ingressRoutesOf,
  majorityRoutes,
  tasksInReports,
  type NodeReports,
  tasksOfUnknownVersions,
} from "./reports.ts";

/**
 * Adds the record of missing items to `adoption`, the changes that bring the nodes' workloads into the restored state.
 * `source` says where the restored state came from.
 */
export function recordUnadoptedItems(
  backup: State,
  reports: NodeReports,
  adoption: Adoption,
  source: Pick<RestoreRecord, "backupTime" | "isTakeover">,
  nowMs: number,
): Adoption {
  const state = copyState(backup);
  applyChanges(state, adoption.changes);
  const images = findMissingImages(backup, reports);
  const items = [
    // These come from the adoption, or from an earlier restore, whose items the nodes no longer report.
    ...itemsMissingAfterRestore(state),
    ...findMissingServices(backup, state, reports),
    ...findMissingSecrets(backup, state, reports),
    ...findEndedBackups(backup, state),
    ...images.missing,
  ];
  const runningIds = new Set(tasksInReports(backup, reports).map(({ assignment }) => assignment.serviceId));
  const routes = majorityRoutes(backup, reports);
  const dashboardHost =
    ingressRoutesOf(routes, DASHBOARD_SERVICE_ID)?.routes[0]?.host ?? clusterOf(backup).restore?.dashboardHost;
  const restore: RestoreRecord = {
    ...source,
    atMs: nowMs,
    ...(dashboardHost !== undefined && { dashboardHost }),
    missing: [...new Map(items.map((item) => [canonicalJson(item), item])).values()],
    uncheckedServices: [...state.service.values()]
      .flatMap(({ id, name, oneOffSourceId }) => (runningIds.has(id) || oneOffSourceId !== undefined ? [] : name))
      .sort(),
    uncheckedNodes: [...state.node.values()]
      .flatMap(({ id, name }) => (reports.get(id)?.images === undefined ? name : []))
      .sort(),
  };
  const clusterChange: Change = { op: "put", kind: "cluster", record: { ...clusterOf(state), restore } };
  return {
    changes: [...adoption.changes, ...images.changes, clusterChange],
    notes: [
      ...adoption.notes,
      ...dashboardNotes(state, reports),
      ...lostTokenNotes(state, routes),
      ...groupMissing(restore.missing).map(
        ({ title, reason, remedy }) => `the state lacks ${title}: ${reason}. ${remedy}`,
      ),
      describeUndetectableChanges(
        restore,
        [...state.userToken.values()].filter((token) => isActiveToken(token, nowMs)),
      ),
    ],
  };
}

/** The adoption takes backup settings away if they are no longer safe. `davit status` must go on saying so. */
function findEndedBackups(backup: State, state: State): readonly MissingService[] {
  return [...state.volume.values()].flatMap((volume) => {
    const { id, stack } = volume;
    if (stack === undefined || volume.backup !== undefined || backup.volume.get(id)?.backup === undefined) return [];
    const service = state.service.values().find((one) => one.stack === stack && mountsVolume(state, one, volume));
    const description = `${volume.name} is no longer backed up`;
    return service === undefined
      ? []
      : { kind: "service", name: service.name, stack, serviceId: service.id, description };
  });
}

function lostTokenNotes(state: State, routes: readonly RoutesSection[]): readonly string[] {
  return confinedStacksOf(routes)
    .filter((stack) => !hasConfinedWriter(state, stack))
    .map(
      (stack) =>
        `${stack} had a confined token that the backup lacks, so davit now trusts its services like your own. Create it again: \`davit token create NAME --stack ${stack} --confined\``,
    );
}

/** If the backup has no record of a secret, the secret's name shows its stack: Compose names start with `STACK_`. */
function findMissingSecrets(backup: State, state: State, reports: NodeReports): readonly MissingSecret[] {
  return tasksOfUnknownVersions(backup, reports).flatMap((task) =>
    secretUses(task.container)
      .filter(({ value }) => value !== undefined && !backup.secretValue.has(value))
      .map(({ secret: name }): MissingSecret => {
        const { stack } = findSecretByName(state, name) ?? (name.startsWith(`${task.stack}_`) ? task : {});
        return { kind: "secret", name, ...(stack === undefined ? {} : { stack }) };
      }),
  );
}
