// Tells at a deployment which services will wait for their hosts, because they write to folders there. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { mainSiteNodes } from "../../facts/nodes/sites.ts";
import { isGlobalService } from "../../facts/volumes/copies.ts";
import {
  currentSpecOf,
  hostFoldersOf,
  isOnNetworkAnywhere,
  namesOneNode,
  unpinnedLine,
} from "../../facts/volumes/host-folders.ts";
import type { Service } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

/** Says nothing if the service has only one node to run on, or is already tied by the same folders. */
export function hostFolderWarnings(state: State, spec: ServiceSpec, existing?: Service): readonly string[] {
  const foldersOf = (one: ServiceSpec) =>
    isGlobalService(one) || namesOneNode(one.template.placement.constraints)
      ? []
      : hostFoldersOf(one).filter(({ path, readOnly }) => !readOnly && !isOnNetworkAnywhere(state, path));
  const folders = foldersOf(spec);
  const before = existing?.keepsHostTies && currentSpecOf(state, existing);
  if (folders.length === 0 || mainSiteNodes(state).length < 2 || deepEqual(folders, before && foldersOf(before)))
    return [];
  const paths = folders.map(({ path }) => path).join(", ");
  const hasVolume = spec.template.container.mounts.some(({ kind }) => kind === "volume");
  const exception = hasVolume ? " If its volume has a second copy, it follows that volume without the folder." : "";
  return [
    `${spec.name} writes to ${paths} of its node, so it stays there and waits while that host is down, as do services that share the folder.${exception} If the data does not matter or all nodes share it, set ${unpinnedLine(folders)}`,
  ];
}
