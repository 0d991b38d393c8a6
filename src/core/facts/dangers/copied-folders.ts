// Finds the second stack of one project, such as staging, that would write to the first one's folder on a host. Its
// service goes to the node on which that folder has files. Pure.

import type { Danger } from "../../base/errors.ts";
import type { Service } from "../../model/records.ts";
import type { Constraint } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { meetsConstraint } from "../nodes/constraint.ts";
import { specOf } from "../services/current-version.ts";
import { isGlobalService } from "../volumes/copies.ts";
import { isWithin } from "../volumes/host-folders.ts";
import { tyingDataOf } from "../volumes/local-data.ts";
import { dataOf } from "../volumes/task-data.ts";

/** `key` is the same for the same service, folder and path in the container, whatever the stack. */
type Use = {
  readonly key: string;
  readonly service: Service;
  readonly path: string;
  readonly constraints: readonly Constraint[];
};

/** Different programs often share a folder on purpose, and constraints often give each stack a node of its own. */
export function copiedFolderDangers(before: State, after: State): readonly Danger[] {
  const earlier = Map.groupBy(usesIn(before), ({ key }) => key);
  return usesIn(after).flatMap(({ key, service, path, constraints }): readonly Danger[] => {
    const users = earlier.get(key) ?? [];
    if (users.some((one) => one.service.stack === service.stack)) return [];
    const mayMeet = (other: Use): boolean =>
      dataOf(before, other.service).some(({ source, nodeId }) => {
        const node = before.node.get(nodeId);
        const status = before.nodeStatus.get(nodeId);
        return source === path && node !== undefined && constraints.every((one) => meetsConstraint(one, node, status));
      });
    const owner = users.find(
      (other) => other.service.expiresAtMs === undefined && after.service.has(other.service.id) && mayMeet(other),
    );
    if (owner === undefined) return [];
    return [
      {
        kind: "data_in_use",
        subject: service.name,
        message: `${service.name} would write to ${path}, in which ${owner.service.name} keeps its data`,
        hint: `give ${service.stack} a folder of its own, or a volume`,
      },
    ];
  });
}

function usesIn(state: State): readonly Use[] {
  return [...state.service.values()].flatMap((service) => {
    const { stack, name, oneOffSourceId } = service;
    if (stack === undefined || oneOffSourceId !== undefined || isGlobalService(service)) return [];
    const spec = specOf(state, service);
    return tyingDataOf(spec)
      .filter(({ kind, source }) => kind === "hostFolder" && !isWithin(source, "/var/log") && !source.includes("{{"))
      .map(({ source, target }) => ({
        key: JSON.stringify([name.slice(stack.length), source, target]),
        service,
        path: source,
        constraints: spec.template.placement.constraints,
      }));
  });
}
