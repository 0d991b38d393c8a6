// Names a host's folder or an image's volume, for the command line and the dashboard. Pure.

import type { HostDataView } from "#contract/monitoring/status.ts";

export function hostDataLabel({ kind, path, service, nodes }: HostDataView): string {
  return kind === "host_folder" ? `${path} on ${nodes.join(" and ")}` : `${service}:${path}`;
}
