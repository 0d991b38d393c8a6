// Renders the line of the overview that names the data without a backup.

import type { VNode } from "preact";
import type { StatusView } from "#contract/monitoring/status.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { backupAdvice, dataWithoutBackup } from "../../model/data-without-backup.ts";
import { isAdmin, useAsyncValue, useLastEvent } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { href } from "./components.tsx";

const MAX_NAMED_DATA = 8;

export function useStatus(cluster: Cluster): StatusView | undefined {
  // A service has data on a host once it has run, which only the events of its tasks tell.
  const startedCount = [...cluster.services.values()].filter(({ healthy }) => healthy > 0).length;
  return useAsyncValue(() => callApi("GET /v1/status", {}), [useLastEvent(), startedCount]).value;
}

export function DataWithoutBackup({ cluster }: { readonly cluster: Cluster }): VNode | null {
  const status = useStatus(cluster);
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
