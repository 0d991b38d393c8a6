// Renders the last backup of a stack, and the line that names the data without a backup.

import type { VNode } from "preact";
import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { backupAdvice, dataWithoutBackup, type StackBackupSummary } from "../../model/cluster-backups.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { isAdmin, isUnconfined, useAsyncValue, useLastEvent } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { Badge, href, RelativeTime } from "./components.tsx";

const MAX_NAMED_DATA = 8;

type BackupProps = { readonly backup: StackBackupSummary | undefined };

/** Returns undefined if the coordinator is too old. A confined token does not ask: each refusal is an audit entry. */
export function useClusterBackup(): ClusterBackupView | undefined {
  const load = async (): Promise<ClusterBackupView | undefined> =>
    isUnconfined() ? await callApi("GET /v1/cluster-backup", {}) : undefined;
  return useAsyncValue(load, [useLastEvent()]).value;
}

export function LastBackup({ backup }: BackupProps): VNode | null {
  if (backup === undefined) return null;
  const { status, at, bytes, details } = backup;
  return (
    <span class="row" title={details.join("\n")}>
      <Badge status={status} />
      <RelativeTime at={at} />
      {bytes !== undefined && <span class="dim">{formatBytes(bytes)}</span>}
    </span>
  );
}

export function BackupDetails({ backup }: BackupProps): VNode | null {
  if (backup === undefined || backup.details.length === 0) return null;
  return (
    <div class={`notice ${backup.status[0]}`}>
      {backup.details.map((detail) => (
        <p>{detail}</p>
      ))}
    </div>
  );
}

export function DataWithoutBackup({ cluster }: { readonly cluster: Cluster }): VNode | null {
  // A service has data on a host once it has run, which only the events of its tasks tell.
  const startedCount = [...cluster.services.values()].filter(({ healthy }) => healthy > 0).length;
  const { value: status } = useAsyncValue(() => callApi("GET /v1/status", {}), [useLastEvent(), startedCount]);
  const volumes = sortedByName(cluster.volumes.values()).flatMap(({ name, lacksBackup }) => (lacksBackup ? name : []));
  const data = dataWithoutBackup(volumes, status);
  if (data.length === 0) return null;
  const advice = status && backupAdvice(status, isAdmin());
  return (
    <p class="dim">
      Data without a backup:{" "}
      {data.slice(0, MAX_NAMED_DATA).map(({ label, page, name }, index) => (
        <>
          {index > 0 && ", "}
          <a href={href(page, name)}>{label}</a>
        </>
      ))}
      {data.length > MAX_NAMED_DATA && ` and ${data.length - MAX_NAMED_DATA} more`}.
      {advice && (
        <>
          {` ${advice.text} `}
          <code>{advice.command}</code>
        </>
      )}
    </p>
  );
}
