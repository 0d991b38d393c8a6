// Finds the new volumes of a deployment whose name a Docker volume on a node already has, such as one from Docker
// Compose. The scheduler does not know of that data: a task gets it only if it is placed on the same node, and starts
// with an empty volume anywhere else.

import { keptDataWarning } from "../../core/commands/volumes/kept-volumes.ts";
import { volumeExists } from "../../core/facts/removed-volumes.ts";
import { uncopyableReason } from "../../core/facts/volume-transfers.ts";
import type { Node } from "../../core/model/records.ts";
import type { VolumeSpec } from "../../core/model/service-spec.ts";
import type { Actor } from "../context.ts";
import type { ApiDependencies } from "../dependencies.ts";

/** A node whose Docker hangs must not hold up a deployment for long. */
const ANSWER_TIMEOUT_MS = 3_000;

/** `volume` is the declared name. `dockerVolume` differs from it if each replica has its own volume. */
export type ExistingData = {
  readonly volume: string;
  readonly dockerVolume: string;
  readonly nodes: readonly string[];
};

/** Call it before the deployment, because its tasks create Docker volumes with these names. */
export async function findExistingData(
  deps: ApiDependencies,
  actor: Actor,
  volumes: readonly VolumeSpec[],
): Promise<readonly ExistingData[]> {
  const { state, presence } = deps.backend.world();
  const candidates = volumes
    .filter((volume) => !volume.external && uncopyableReason(volume) === undefined && !volumeExists(state, volume.name))
    .map(({ name, perReplica }) => ({ volume: name, dockerVolume: perReplica === true ? `${name}.1` : name }))
    .filter(
      ({ dockerVolume }) =>
        !state.volumeDeletion.has(dockerVolume) && keptDataWarning(state, dockerVolume) === undefined,
    );
  if (candidates.length === 0) return [];
  const names = candidates.map(({ dockerVolume }) => dockerVolume);
  const nodes = [...state.node.values()].filter(({ id }) => presence.get(id) === "ready");
  const found = await Promise.all(nodes.map((node) => volumesOn(deps, actor, node, names)));
  return candidates.flatMap((candidate) => {
    const withData = nodes.filter((_, index) => found[index]?.includes(candidate.dockerVolume));
    return withData.length === 0 ? [] : { ...candidate, nodes: withData.map(({ name }) => name).sort() };
  });
}

export function existingDataWarning({ dockerVolume: name, nodes }: ExistingData): string {
  return `a Docker volume ${name} already exists on ${nodes.join(", ")}. A task there gets its data, and on another node the volume starts empty. To use that data, run davit volume use ${name} --node ${nodes.length === 1 ? nodes.join() : "NODE"} once the service has started`;
}

/** Returns those of the volumes that the node has, or none if it does not answer in time. */
function volumesOn(
  { backend, options, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  node: Node,
  names: readonly string[],
): Promise<readonly string[]> {
  const { promise, resolve } = Promise.withResolvers<readonly string[]>();
  const timer = options.clock.after(ANSWER_TIMEOUT_MS, () => resolve([]));
  void nodeStreamLimits
    .during(actor, node, () => backend.missingVolumes(node.id, names))
    .catch(() => names)
    .then((missing) => resolve(names.filter((name) => !missing.includes(name))));
  return promise.finally(() => timer.cancel());
}
