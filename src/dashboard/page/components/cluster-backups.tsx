// Renders the last backup of a stack.

import type { VNode } from "preact";
import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import type { StackBackupSummary } from "../../model/cluster-backups.ts";
import { isUnconfined, useAsyncValue, useLastEvent } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { Badge, RelativeTime } from "./components.tsx";

type BackupProps = { readonly backup: StackBackupSummary | undefined };

/** Returns undefined for a confined token. It does not ask, because each refusal is an audit entry. */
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
