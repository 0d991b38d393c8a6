// Handles the API endpoints for the backups of the whole cluster, and for a rebuild from them.

import type * as contract from "#contract/cluster/backups.ts";
import { type ClusterData, clusterDataOf } from "#core/backups/cluster/data.ts";
import { isTooLarge } from "#core/backups/cluster/entries.ts";
import { LEFT_OUT } from "#core/backups/cluster/left-out.ts";
import { loginVariables } from "#core/backups/cluster/login.ts";
import { imagesToSave } from "#core/commands/backups/cluster-run-plan.ts";
import {
  type BackupChange,
  changeBackup,
  checkRepositorySettings,
  endBackups,
  requestBackup,
} from "#core/commands/backups/cluster-settings.ts";
import { type ClusterBackup, type DataFacts, DEFAULT_SCHEDULE } from "#core/model/cluster/cluster-backup.ts";
import { startRebuild } from "#core/restore/rebuild/steps.ts";
import { rebuildView } from "#core/restore/rebuild/view.ts";
import { forEachConcurrently } from "#images/streams.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { clusterBackupView } from "../../views/volumes/cluster-backup-views.ts";

/** A folder with millions of files takes minutes to measure, and the question must not wait for that. */
const MEASURE_TIMEOUT_MS = 20_000;
const MEASUREMENTS_AT_ONCE = 8;

export function clusterBackupHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const view = ({ id }: Actor): contract.ClusterBackupView => {
    const { state } = backend.world();
    return clusterBackupView(state, backend.clusterBackups.activity(), state.userToken.get(id)?.stack);
  };
  const viewOfRebuild = (): contract.RebuildView =>
    rebuildView(backend.world().state, toIsoTime, backend.clusterBackups.arrivedBytes());
  return {
    "GET /v1/cluster-backup": ({ actor }) => view(actor),
    "POST /v1/cluster-backup/preview": ({ body }) =>
      preview(deps, backend.dryRun(changeBackup(changeOf(backend, body)))),
    "PATCH /v1/cluster-backup": async ({ body, actor }) => {
      const command = changeBackup(changeOf(backend, body));
      const next = backend.dryRun(command);
      // A mistyped address or key must not replace a setting that works.
      if ((body.repository ?? body.login) !== undefined) await backend.clusterBackups.prepareRepository(next);
      await mutate(deps, actor, "cluster.set_backup", command, next.repository);
      return view(actor);
    },
    "DELETE /v1/cluster-backup": async ({ actor }) => {
      const { result } = await mutate(deps, actor, "cluster.end_backup", endBackups());
      return { repository: result.repository };
    },
    "POST /v1/cluster-backup/runs": async ({ body, actor }) => {
      await mutate(deps, actor, "cluster.backup", requestBackup(body.force === true));
      return view(actor);
    },
    "GET /v1/rebuild": viewOfRebuild,
    "POST /v1/rebuild": async ({ body, actor }) => {
      const start = { ...body, login: loginVariables(body.login, (value) => backend.encrypt(value)) };
      checkRepositorySettings(start);
      await mutate(deps, actor, "cluster.rebuild", startRebuild(start), body.repository);
      return viewOfRebuild();
    },
  };
}

function changeOf(backend: Backend, { login, cron, ...rest }: contract.ClusterBackupChange): BackupChange {
  return {
    ...rest,
    ...(login && { login: loginVariables(login, (value) => backend.encrypt(value)) }),
    ...(cron !== undefined && { schedule: { ...DEFAULT_SCHEDULE, cron } }),
  };
}

async function preview(deps: ApiDependencies, backup: ClusterBackup): Promise<contract.ClusterBackupPreview> {
  const { state } = deps.backend.world();
  const all = clusterDataOf(state, backup);
  const measured = await measure(deps, all);
  const data = all.map((one) => {
    const { kind, name, node, stack } = one;
    const facts = measured.get(one);
    const cause = one.leftOut ?? (facts && isTooLarge(backup, one, facts) ? "large" : undefined);
    return {
      kind,
      name,
      node,
      stack,
      ...(facts && { bytes: "diskBytes" in facts ? facts.diskBytes : 0 }),
      ...(cause && { leftOut: { reason: LEFT_OUT[cause].reason, canInclude: LEFT_OUT[cause].canInclude } }),
    };
  });
  const { repository, schedule } = backup;
  return { repository, cron: schedule.cron, data, imageCount: imagesToSave(state, backup).length };
}

async function measure(
  { backend, options }: ApiDependencies,
  all: readonly ClusterData[],
): Promise<ReadonlyMap<ClusterData, DataFacts>> {
  const { state, presence } = backend.world();
  const measured = new Map<ClusterData, DataFacts>();
  const abort = new AbortController();
  const timer = options.clock.after(MEASURE_TIMEOUT_MS, () => abort.abort());
  await forEachConcurrently(all, MEASUREMENTS_AT_ONCE, async (data) => {
    const node = state.node.get(data.nodeId ?? "");
    if (node === undefined || data.leftOut !== undefined || presence.get(node.id) !== "ready") return;
    const facts = await backend.clusterBackups.inspect(node, data.source, abort.signal).catch(() => undefined);
    if (facts !== undefined) measured.set(data, facts);
  });
  timer.cancel();
  return measured;
}
