// Finds the new volumes of a deployment whose name a Docker volume with files already has on a node, such as one from
// Docker Compose. Their services get that data, instead of starting empty on another node.

import { confinementOfScopes } from "../../auth/roles.ts";
import type { Command } from "../../core/commands/command.ts";
import { keptDataWarning } from "../../core/commands/volumes/kept-volumes.ts";
import { volumeExists } from "../../core/facts/removed-volumes.ts";
import { uncopyableReason } from "../../core/facts/volume-transfers.ts";
import type { Node } from "../../core/model/records.ts";
import type { VolumeSpec } from "../../core/model/service-spec.ts";
import type { Actor } from "../context.ts";
import { answerWithin } from "../answer-within.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { ApiDependencies } from "../dependencies.ts";
import { observe } from "../../core/volumes/observe.ts";
import { pinOf } from "../../core/facts/copies.ts";
import { putPin } from "../../core/volumes/copy-list.ts";

/** A node whose Docker hangs must not hold up a deployment for long. */
const ANSWER_TIMEOUT_MS = 3_000;
/** The check writes to the disk, and a deployment fails without its answer. */
const CHECK_TIMEOUT_MS = 20_000;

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

/** Rejects unless each node confirms that no container still writes to its data. */
export async function checkNotInUse(
  deps: ApiDependencies,
  actor: Actor,
  existing: readonly ExistingData[],
): Promise<void> {
  // One volume at a time, because a token may have only a few streams on each node.
  for (const { dockerVolume, nodes } of existing)
    await Promise.all(nodes.map((node) => checkOnNode(deps, actor, node, dockerVolume)));
}

async function checkOnNode(
  { backend, options, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  node: Node,
  name: string,
): Promise<void> {
  const check = nodeStreamLimits.during(actor, node, () => backend.checkOldData(node.id, name));
  const timeout = new Error(`it did not answer within ${CHECK_TIMEOUT_MS / 1_000} s`);
  const failure = check.catch((error: unknown) => error);
  const error = await answerWithin(options.clock, CHECK_TIMEOUT_MS, failure, timeout);
  const refusal = error instanceof DavitError ? error : undefined;
  // Agents of earlier releases may lack the check, and such deployments worked with them.
  if (error === undefined || refusal?.code === "not_supported") return;
  if (refusal?.code !== "conflict")
    throw new DavitError(
      "unavailable",
      `cannot deploy: cannot check whether a container on ${node.name} uses the Docker volume ${name}: ${reasonOf(error)}`,
      {
        hint: "run the command again. If it fails again, davit status shows what is wrong with the node",
      },
    );
  // The node's reason can name a container of somebody else.
  if (confinementOfScopes(actor.scopes) !== undefined)
    throw new DavitError("conflict", `cannot deploy: the Docker volume ${name} on ${node.name} cannot be used`, {
      hint: "give the volume another name, or ask an administrator to deploy the stack once",
    });
  throw new DavitError("conflict", `cannot deploy: ${refusal.message}`, { hint: refusal.hint });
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
  const found = nodeStreamLimits
    .during(actor, node, () => backend.missingVolumes(node.id, names, "or empty"))
    .then(
      (missing) => names.filter((name) => !missing.includes(name)),
      () => [],
    );
  return answerWithin(options.clock, ANSWER_TIMEOUT_MS, found, []);
}
