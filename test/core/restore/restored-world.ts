// Builds the reports of a modelled cluster's nodes, and a second cluster whose coordinator starts from a backup.

import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { imageReferencesToKeep } from "#core/commands/images/images.ts";
import { clusterOf as clusterRecordOf } from "#core/facts/nodes/nodes.ts";
import { listOf } from "#core/model/lists.ts";
import type { RoutesSection } from "#core/model/network/routes.ts";
import type { NodeStateReport } from "#core/model/node-state-report.ts";
import { pushOf } from "#core/model/services/image.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState, type MutableState, RECORD_KINDS, type State } from "#core/model/world.ts";
import { restoreProblems } from "#core/problems/restore.ts";
import { adoptRunningTasks, type Adoption } from "#core/restore/adopt.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { recordUnadoptedItems } from "#core/restore/record-missing.ts";
import { buildMeshSection, buildNetworkSection } from "#core/routes/cluster-routes.ts";
import { buildDashboardSection, buildIngressSection } from "#core/routes/ingress-routes.ts";
import { buildMissingServiceSections } from "#core/routes/missing-service-routes.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { sharesOfSite } from "#core/routes/site-routes.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

export function clusterOf(nodes: number): WorldModel {
  const world = new WorldModel();
  for (let number = 1; number <= nodes; number++) world.node(`n${number}`);
  return world;
}

/** Returns the reports that the nodes of a cluster would send. */
export function reportsOf(state: State, silent: readonly string[] = []): ReadonlyMap<NodeId, NodeStateReport> {
  const tasks = [...state.task.values()];
  const mesh = buildMeshSection(state);
  const routes: readonly RoutesSection[] = [
    ...[
      buildDashboardSection(state),
      ...[...state.service.values()].map(({ id }) => buildIngressSection(state, id, [])),
    ].filter((section) => section !== undefined),
    ...(mesh === undefined ? [] : [mesh]),
    ...[...state.network.values()].map(buildNetworkSection),
    ...buildMissingServiceSections(state),
    ...[...state.service.values()].flatMap(
      ({ id }) =>
        buildServiceSection(
          state,
          id,
          tasks.filter(({ serviceId }) => serviceId === id),
        ) ?? [],
    ),
  ];
  const nodes = [...state.node.values()].filter(({ name }) => !silent.includes(name));
  return new Map(
    nodes.map(({ id, edge }) => {
      const shareOf = edge === undefined ? undefined : sharesOfSite(state, edge.site, routes);
      const own = tasks.filter(({ nodeId }) => nodeId === id);
      const statuses = own.flatMap((task) => state.taskStatus.get(task.id) ?? []);
      const report = {
        epochHistory: [],
        hasCoordinator: false,
        statuses,
        routes: routes.filter((section) => shareOf?.(section) !== "none"),
        stateBackups: [],
        images: [...imageReferencesToKeep(state)],
        imagePushes: [...state.image.values()].map(pushOf),
      };
      return [id, { ...report, tasks: own.map((task) => taskAssignment(state, task)) }];
    }),
  );
}

/** Starts a coordinator from the backup and lets it adopt what the nodes currently run. */
export function restored(
  now: WorldModel,
  backup: State,
  silent: readonly string[] = [],
): Adoption & { world: WorldModel } {
  return startedWith(
    now,
    backup,
    adoptRunningTasks(backup, reportsOf(now.state, silent), commandContext(now.nowMs, "restore")),
  );
}

/** Starts a coordinator from the backup with these changes. */
export function startedWith(now: WorldModel, backup: State, adoption: Adoption): Adoption & { world: WorldModel } {
  const world = new WorldModel("restored");
  world.nowMs = now.nowMs;
  const state: MutableState = copyState(backup);
  applyChanges(state, adoption.changes);
  for (const kind of RECORD_KINDS) {
    const target = world.state[kind] as Map<string, unknown>;
    target.clear();
    for (const [id, record] of state[kind]) target.set(id, record);
  }
  for (const id of state.node.keys()) world.presence.set(asId(id), "ready");
  return { ...adoption, world };
}

export function runningIds(world: WorldModel): readonly string[] {
  return [...world.state.task.values()]
    .filter(({ id, desired }) => desired === "running" && world.state.taskStatus.get(id)?.state === "running")
    .map(({ id }) => id)
    .sort();
}

export function apply<Result>(world: WorldModel, command: Command<Result>): Result {
  const { changes, result } = command(world.state, commandContext(world.nowMs, `${world.nowMs}`));
  applyChanges(world.state, changes);
  world.run(30_000);
  return result;
}

/** Like `restored`, but also puts volumes on hold and records what is missing. */
export function restore(
  now: WorldModel,
  backup: State,
  silent: readonly string[] = [],
  reports = reportsOf(now.state, silent),
): ReturnType<typeof startedWith> {
  const adoption = blockVolumesUntilReported(
    backup,
    reports,
    adoptRunningTasks(backup, reports, commandContext(now.nowMs, "restore")),
  );
  return startedWith(
    now,
    backup,
    recordUnadoptedItems(backup, reports, adoption, { backupTime: "2026-01-31T00:00:00Z" }, now.nowMs),
  );
}

export function publishing(
  spec: ServiceSpec,
  from: number,
  to = from,
  mode: "ingress" | "host" = "ingress",
): ServiceSpec {
  const ports = [{ published: { from, to }, target: 80, protocol: "tcp", mode }] as const;
  return { ...spec, template: { ...spec.template, ports } };
}

export function problemsOf({ state }: WorldModel): ReturnType<typeof restoreProblems> {
  return restoreProblems(
    clusterRecordOf(state).restore,
    listOf(state, "unreportedHost"),
    "n1",
    [...state.service.keys()],
    [...state.userToken.values()],
  );
}

export function lacking(world: WorldModel): readonly string[] {
  return problemsOf(world)
    .filter(({ kind }) => kind === "coordinator_lacks_changes")
    .map(({ summary, reason }) => `${summary}: ${reason}`);
}
