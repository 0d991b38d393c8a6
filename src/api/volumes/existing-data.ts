// Finds the new volumes of a deployment whose name a Docker volume with files already has on a node, such as one from
// Docker Compose. Their services get that data, instead of starting empty on another node.

import type { Command } from "../../core/commands/command.ts";
import { keptDataWarning } from "../../core/commands/volumes/kept-volumes.ts";
import { volumeExists } from "../../core/facts/removed-volumes.ts";
import { uncopyableReason } from "../../core/facts/volume-transfers.ts";
import type { Node } from "../../core/model/records.ts";
import type { VolumeSpec } from "../../core/model/service-spec.ts";
import type { Actor } from "../context.ts";
import { answerWithin } from "../answer-within.ts";
import { DavitError } from "../../core/model/errors.ts";
import type { ApiDependencies } from "../dependencies.ts";
import { observe } from "../../core/volumes/observe.ts";
import { pinOf } from "../../core/facts/copies.ts";
import { putPin } from "../../core/volumes/copy-list.ts";

/** A node whose Docker hangs must not hold up a deployment for long. */
const ANSWER_TIMEOUT_MS = 3_000;

/** `volume` is the declared name. `dockerVolume` differs from it if each replica has its own volume. */
export type ExistingData = {
  readonly volume: string;
  readonly dockerVolume: string;
  readonly nodes: readonly Node[];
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
    return withData.length === 0 ? [] : { ...candidate, nodes: withData };
  });
}

/** Rejects with `conflict` if a container still writes to the data. A node that cannot check does not stop the deployment. */
export async function checkNotInUse(
  { backend, options }: ApiDependencies,
  existing: readonly ExistingData[],
): Promise<void> {
  const check = (node: Node, name: string): Promise<void> =>
    backend.checkOldData(node.id, name).catch((error: unknown) => {
      if (error instanceof DavitError && error.code === "conflict")
        throw new DavitError("conflict", `cannot deploy: ${error.message}`, { hint: error.hint });
    });
  const checks = existing.flatMap(({ dockerVolume, nodes }) => nodes.map((node) => check(node, dockerVolume)));
  await answerWithin(options.clock, ANSWER_TIMEOUT_MS, Promise.all(checks), []);
}

/** Lists the data as foreign copies of the volumes that the command creates. */
export function withExistingData<Result>(existing: readonly ExistingData[], command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const pins = outcome.changes.flatMap((change) => {
      if (change.op !== "put" || change.kind !== "volume" || state.volume.has(change.record.id)) return [];
      const { id, name } = change.record;
      const nodeIds = existing.find(({ dockerVolume }) => dockerVolume === name)?.nodes.map((node) => node.id);
      return nodeIds === undefined ? [] : putPin(observe(pinOf(state, id), { kind: "foreign", nodeIds }));
    });
    return { ...outcome, changes: [...outcome.changes, ...pins] };
  };
}

export function existingDataWarning({ volume, dockerVolume: name, nodes }: ExistingData): string {
  const names = nodes.map((node) => node.name).sort();
  const start = `a Docker volume ${name} already exists on ${names.join(", ")}`;
  const use = `davit volume use ${name} --node ${names.length === 1 ? names.join() : "NODE"}`;
  if (volume !== name)
    return `${start}. Only a task there gets its data. To use that data, run ${use} once the service has started`;
  return names.length === 1
    ? `${start}. The service gets that data, and runs there`
    : `${start}. The service gets the data of one of them. To choose, run ${use}`;
}

/** Returns those of the volumes that have files on the node, or none if it does not answer in time. */
function volumesOn(
  { backend, options, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  node: Node,
  names: readonly string[],
): Promise<readonly string[]> {
  const { promise, resolve } = Promise.withResolvers<readonly string[]>();
  const timer = options.clock.after(ANSWER_TIMEOUT_MS, () => resolve([]));
  void nodeStreamLimits
    .during(actor, node, () => backend.missingVolumes(node.id, names, "or empty"))
    .catch(() => names)
    .then((missing) => resolve(names.filter((name) => !missing.includes(name))));
  return promise.finally(() => timer.cancel());
}
