// Finds the volumes that may follow their services to another node: they have only sent files, and none of these services
// has data on their node. Pure.

import type { NodeId } from "../base/ids.ts";
import { specOf } from "../facts/services/current-version.ts";
import { withSleepingStacks } from "../facts/stacks/sleeping-stacks.ts";
import { volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { isGlobalService, nodesWith, pinOf } from "../facts/volumes/copies.ts";
import { isConfiguration } from "../facts/volumes/sent-files.ts";
import { dataOf } from "../facts/volumes/task-data.ts";
import { servicesMounting } from "../facts/volumes/volume-users.ts";
import type { Service, Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { volumeGroupOf } from "./volume-groups.ts";

export type ConfigurationGroup = {
  readonly nodeId: NodeId;
  readonly volumes: readonly Volume[];
  /** The services that mount them, and those that must run next to these. */
  readonly services: readonly Service[];
};

/** Returns undefined if the volume stays on its node. */
export function configurationGroupOf(state: State, volume: Volume): ConfigurationGroup | undefined {
  const mayFollow = (one: Volume): boolean =>
    isConfiguration(state, one) &&
    nodesWith(pinOf(state, one.id), "current").length === 1 &&
    volumeBlockReason(state, one) === undefined;
  const [nodeId] = nodesWith(pinOf(state, volume.id), "current");
  if (nodeId === undefined || !mayFollow(volume)) return undefined;
  const volumes = volumeGroupOf(state, volume, nodeId);
  const mounting = volumes.flatMap((one) => servicesMounting(state, one));
  if (!volumes.every(mayFollow) || mounting.length === 0) return undefined;
  const follows = (one: Service, other: Service): boolean => specOf(state, one).template.placement.with === other.name;
  const services = withSleepingStacks(
    state,
    [...state.service.values()].filter((one) =>
      mounting.some((other) => one === other || follows(one, other) || follows(other, one)),
    ),
  );
  const staysOnNode = (service: Service): boolean =>
    isGlobalService(service) || dataOf(state, service).some((data) => data.nodeId === nodeId && data.isAwaited);
  return services.some(staysOnNode) ? undefined : { nodeId, volumes, services };
}
