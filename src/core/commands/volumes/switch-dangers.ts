// Finds the dangers of taking the services of a volume to another node: they leave the folders of their host behind, may
// not run there, or get old data in their other volumes. Pure.

import { byName } from "../../base/compare.ts";
import type { Danger } from "../../base/errors.ts";
import { renderConstraint } from "../../facts/nodes/constraint.ts";
import { findUnmetConstraint } from "../../facts/nodes/node-constraints.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isGlobalService } from "../../facts/volumes/copies.ts";
import { isOnNetwork, writableHostFolders } from "../../facts/volumes/host-folders.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Node, Service, Volume } from "../../model/records.ts";
import type { VolumeTransfer } from "../../model/volumes/volume-transfer.ts";
import type { State } from "../../model/world.ts";

export function leftFolderDangers(state: State, services: readonly Service[], from: Node): readonly Danger[] {
  return services.flatMap((service) => {
    const paths = writableHostFolders(specOf(state, service)).filter(
      (path) => !isOnNetwork(state.nodeStatus.get(from.id), path),
    );
    if (paths.length === 0 || isGlobalService(service)) return [];
    return {
      kind: "data_stays_on_node",
      subject: service.name,
      message: `${service.name} would start without the data that it has in ${paths.join(", ")} on ${from.name}`,
      hint: "keep that data in a volume. If it does not matter, name its path in x-davit.unpinned",
    };
  });
}

export function moveDangers(
  state: State,
  { volumeIds, from }: Pick<VolumeTransfer, "volumeIds" | "from">,
): readonly Danger[] {
  const node = state.node.get(from ?? "");
  const volumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  const services = new Set(volumes.flatMap((volume) => servicesMounting(state, volume)));
  return node === undefined ? [] : leftFolderDangers(state, [...services].sort(byName), node);
}

export function unmetConstraintDangers(state: State, volume: Volume, node: Node): readonly Danger[] {
  return servicesMounting(state, volume).flatMap((service) => {
    const { placement } = specOf(state, service).template;
    const constraint = findUnmetConstraint(placement, node, state.nodeStatus.get(node.id));
    if (constraint === undefined || isGlobalService(service)) return [];
    return {
      kind: "service_stops",
      subject: service.name,
      message: `${service.name} would stay down with its data on ${node.name}, because it has the constraint ${renderConstraint(constraint)}`,
      hint: "choose another node, or change that constraint and deploy",
    };
  });
}

/** `other` goes back to its old data on the node, together with the volume `named`. `label` may add its last use. */
export function otherVolumeDanger(named: string, other: string, node: string, label = other): Danger {
  return {
    kind: "other_volumes_go_back",
    subject: other,
    message: `${label} would go back to its data on ${node} too, because a service mounts both`,
    hint: `to take back only ${named}: \`davit volume export ${named} --node ${node} > old.tar\`, then import that archive with \`davit volume import\``,
  };
}
