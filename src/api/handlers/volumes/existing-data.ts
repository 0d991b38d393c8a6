// Finds the new volumes of a deployment whose name a Docker volume with files already has on a node, such as one from
// Docker Compose. Their services get that data, instead of starting empty on another node.

import { confinementOfScopes } from "#auth/roles.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import { keptDataWarning } from "#core/commands/volumes/kept-volumes.ts";
import { pinOf } from "#core/facts/volumes/copies.ts";
import { volumeExists } from "#core/facts/volumes/removed-volumes.ts";
import { uncopyableReason } from "#core/facts/volumes/volume-transfers.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { Node } from "#core/model/records.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { putPin } from "#core/volumes/copy-list.ts";
import { observe } from "#core/volumes/observe.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

/** For a node without whose answer the deployment goes on. */
const ANSWER_TIMEOUT_MS = 3_000;
/** A deployment fails without such an answer, so a busy node gets time. */
const CHECK_TIMEOUT_MS = 20_000;

/** `volume` is the declared name. `dockerVolume` differs from it if each replica has its own volume. */
export type ExistingData = {
  readonly volume: string;
  readonly dockerVolume: string;
  readonly nodes: readonly Node[];
};

/**
 * Call it before the deployment, because its tasks create Docker volumes with these names. Unless it is a dry run, it
 * rejects if a working node does not answer. The warnings name the data, and the nodes that could not be asked.
 */
export async function findExistingData(
  deps: ApiDependencies,
  actor: Actor,
  volumes: readonly VolumeSpec[],
  isDryRun: boolean,
): Promise<{ readonly existingData: readonly ExistingData[]; readonly warnings: readonly string[] }> {
  const { state } = deps.backend.world();
  const candidates = volumes
    .filter((volume) => !volume.external && uncopyableReason(volume) === undefined && !volumeExists(state, volume.name))
    .map(({ name, perReplica }) => ({ volume: name, dockerVolume: perReplica === true ? `${name}.1` : name }))
    .filter(
      ({ dockerVolume }) =>
        !state.volumeDeletion.has(dockerVolume) && keptDataWarning(state, dockerVolume) === undefined,
    );
  if (candidates.length === 0) return { existingData: [], warnings: [] };
  const names = candidates.map(({ dockerVolume }) => dockerVolume);
  // Compose has no Docker volume for a local path, so nothing is missed there.
  const named = candidates
    .map(({ volume }) => volume)
    .filter((name) => volumes.some((spec) => spec.name === name && spec.folder === undefined));
  const nodes = [...state.node.values()].filter(({ confirmedDeadAtMs }) => confirmedDeadAtMs === undefined);
  const found = await Promise.all(
    nodes.map((node) => volumesOn(deps, actor, node, names, !isDryRun && named.length > 0)),
  );
  const existingData = candidates.flatMap((candidate) => {
    const withData = nodes.filter((_, index) => found[index]?.includes(candidate.dockerVolume));
    return withData.length === 0 ? [] : { ...candidate, nodes: withData };
  });
  const unasked = nodes.filter((_, index) => found[index] === undefined);
  return { existingData, warnings: [...existingData.map(existingDataWarning), ...unaskedWarnings(unasked, named)] };
}

function unaskedWarnings(nodes: readonly Node[], volumes: readonly string[]): readonly string[] {
  if (nodes.length === 0 || volumes.length === 0) return [];
  const names = nodes.map(({ name }) => name).sort();
  const use = `davit volume use ${volumes.length === 1 ? volumes.join() : "VOLUME"} --node ${names.length === 1 ? names.join() : "NODE"}`;
  return [
    `${names.join(", ")} could not be asked for a Docker volume ${volumes.join(" or ")}, so the service starts without any data that is there. To use such data, run ${use} when the node is back`,
  ];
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
      return nodeIds === undefined
        ? []
        : putPin(observe(pinOf(stateAfter(state, outcome.changes), id), { kind: "foreign", nodeIds }));
    });
    return { ...outcome, changes: [...outcome.changes, ...pins] };
  };
}

function existingDataWarning({ volume, dockerVolume: name, nodes }: ExistingData): string {
  const names = nodes.map((node) => node.name).sort();
  const start = `a Docker volume ${name} already exists on ${names.join(", ")}`;
  const use = `davit volume use ${name} --node ${names.length === 1 ? names.join() : "NODE"}`;
  if (volume !== name)
    return `${start}. Only a task there gets its data. To use that data, run ${use} once the service has started`;
  return names.length === 1
    ? `${start}. The service gets that data, and runs there`
    : `${start}. The service gets the data of one of them. To choose, run ${use}`;
}

/** Returns those of the volumes that have files on the node, or undefined if it cannot be asked. */
async function volumesOn(
  { backend, options, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  node: Node,
  names: readonly string[],
  needsAnswers: boolean,
): Promise<readonly string[] | undefined> {
  const isReady = (): boolean => backend.world().presence.get(node.id) === "ready";
  if (!isReady()) return undefined;
  // An edge node stays ready while its link is down.
  const mustAnswer = needsAnswers && node.edge === undefined && node.availability === "active";
  const timeoutMs = mustAnswer ? CHECK_TIMEOUT_MS : ANSWER_TIMEOUT_MS;
  const request = nodeStreamLimits
    .during(actor, node, () => backend.missingVolumes(node.id, names, "or empty"))
    .catch((error: unknown) => ({ error }));
  const timeout = { error: new Error(`it did not answer within ${timeoutMs / 1_000} s`) };
  const answer = await answerWithin(options.clock, timeoutMs, request, timeout);
  if (!("error" in answer)) return names.filter((name) => !answer.includes(name));
  const isTooOld = answer.error instanceof DavitError && answer.error.code === "not_supported";
  if (!mustAnswer || isTooOld || !isReady()) return undefined;
  throw new DavitError(
    "unavailable",
    `cannot deploy: cannot check whether ${node.name} already has data for ${names.join(", ")}: ${reasonOf(answer.error)}`,
    { hint: `run the command again. To deploy without that node, first run davit node pause ${node.name}` },
  );
}
