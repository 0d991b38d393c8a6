// Finds the data that the loss of one host would take for good: it has no backup, or only one on that host. Data with
// the same remedy is one problem, so that a cluster without backups does not get one for each volume. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { type ClusterData, namesOf } from "../backups/cluster/data.ts";
import { clusterBackupOf } from "../backups/cluster/entries.ts";
import { LEFT_OUT } from "../backups/cluster/left-out.ts";
import { backupOnOwnNode, nodeWithClusterBackups } from "../backups/protection/own-node.ts";
import { allProtectionsOf, deservesBackup, type Protection } from "../backups/protection/protection.ts";
import { quoteWord } from "../base/shell-word.ts";
import { rebuildOf } from "../facts/cluster/rebuild.ts";
import { hostFoldersOf } from "../facts/volumes/host-folders.ts";
import type { Service } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";

/** A trial is over by then, and a nightly backup has had its turn. */
const GRACE_MS = 86_400_000;
const MAX_NAMED_DATA = 8;

type Cause = "no_repository" | "own_node" | "left_out" | "not_yet";

export function unprotectedDataProblems(state: State, hostName: string, nowMs: number): readonly ClusterProblem[] {
  // A rehearsal makes no backups, and a rebuild names the data that it lacks.
  if (rebuildOf(state) !== undefined) return [];
  const exposed = allProtectionsOf(state).filter(
    (one) => isExposed(state, one) && nowMs - firstUseMs(state, one.data) >= GRACE_MS,
  );
  return [...Map.groupBy(exposed, ({ data }) => causeOf(state, data))].map(([cause, all]) => {
    const named = all.slice(0, MAX_NAMED_DATA);
    const more = all.length > named.length ? [`and ${all.length - named.length} more`] : [];
    return createProblem(
      subjectOf("coordinator", { id: "coordinator", name: hostName }),
      {
        kind: "data_without_backup",
        severity: "warning",
        summary: "has data that would be lost with its node",
        reason: [...named.map(describe), ...more].join("; "),
        remedy: remedyOf(
          cause,
          named.map(({ data }) => data),
        ),
      },
      cause,
    );
  });
}

/** A failed backup, a removed node and a volume's own repository on its node have problems of their own. */
function isExposed(state: State, protection: Protection): boolean {
  const { data, last } = protection;
  if (data.leftOut !== undefined && data.leftOut !== "large" && data.leftOut !== "per_replica") return false;
  if (protection.state === "failed" || (last !== undefined && protection.state !== "on_own_node")) return false;
  if (data.volume !== undefined && last !== undefined && backupOnOwnNode(state, data.volume) !== undefined)
    return false;
  return state.node.has(data.nodeId ?? "") && deservesBackup(state, data);
}

function firstUseMs(state: State, { kind, source, volume, services }: ClusterData): number {
  if (volume !== undefined) return volume.createdAtMs;
  const sinceMs = ({ id, createdAtMs }: Service): number => {
    const versions = [...state.serviceVersion.values()].filter(({ serviceId }) => serviceId === id);
    const [oldest, ...later] = versions.sort((a, b) => a.version - b.version);
    const first = [oldest, ...later].find((one) => one && hostFoldersOf(one.spec).some(({ path }) => path === source));
    return kind === "host_folder" && first !== undefined && first !== oldest ? first.createdAtMs : createdAtMs;
  };
  return Math.min(...services.map(sinceMs));
}

function causeOf(state: State, { leftOut, nodeId }: ClusterData): Cause {
  if (clusterBackupOf(state) === undefined) return "no_repository";
  if (leftOut !== undefined) return "left_out";
  return nodeWithClusterBackups(state) === nodeId ? "own_node" : "not_yet";
}

function describe({ data: { kind, name, node, leftOut }, last }: Protection): string {
  const label = kind === "host_folder" ? `${name} on ${node}` : name;
  if (last !== undefined) return `${label} has its only backup in ${last.repository}, which is on ${node} too`;
  return `${label} has no backup${leftOut === undefined ? "" : `, because ${LEFT_OUT[leftOut].reason}`}`;
}

function remedyOf(cause: Cause, data: readonly ClusterData[]): string {
  // The declared name of a per_replica volume covers all replicas.
  const names = [...new Set(data.map((one) => quoteWord((one.volume?.replica && namesOf(one).at(-1)) ?? one.name)))];
  const exclude = `If you can do without it, \`davit backup --exclude ${names.length === 1 ? names.join() : "NAME"}\` ends this warning: no backup of the cluster then has that data, and a rebuild starts it empty.`;
  return {
    no_repository: `Back up everything, now and every night: \`davit backup --to REPOSITORY\`. ${exclude}`,
    own_node: "Back up to a place outside of the cluster: `davit backup --to REPOSITORY`.",
    left_out: `Add it with \`davit backup ${names.map((name) => `--include ${name}`).join(" ")}\`, and then run \`davit backup\`. ${exclude}`,
    not_yet: `Run \`davit backup\`. ${exclude}`,
  }[cause];
}
