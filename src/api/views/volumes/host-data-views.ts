// Builds the API's view of the data outside of volumes: folders of the hosts, and the volumes that images declare.

import type { StatusView } from "#contract/monitoring/status.ts";
import { allProtectionsOf, deservesBackup } from "#core/backups/protection/protection.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import { findCluster, type State } from "#core/model/world.ts";
import { protectionView } from "./backup-views.ts";

/** A token that is limited to a stack sees only what that one writes, and nothing if its backups are hidden. */
export function hostDataFields(
  state: State,
  stackLimit: string | undefined,
): Pick<StatusView, "hostData" | "hostDataWithoutBackup"> {
  if (findCluster(state)?.isBackupHidden === true) return {};
  const hostData = allProtectionsOf(state).flatMap((protection) => {
    const { kind, name, node, services } = protection.data;
    const service = services.find(({ stack }) => stackLimit === undefined || matchesStack(stackLimit, stack))?.name;
    if (kind === "volume" || service === undefined || !deservesBackup(state, protection.data)) return [];
    const path = kind === "host_folder" ? name : name.slice(service.length + 1);
    return { kind, path, service, nodes: [node], protection: protectionView(protection) };
  });
  const hostDataWithoutBackup = hostData.flatMap(({ protection, ...data }) => (protection.last ? [] : data));
  return {
    ...(hostData.length > 0 && { hostData }),
    ...(hostDataWithoutBackup.length > 0 && { hostDataWithoutBackup }),
  };
}
