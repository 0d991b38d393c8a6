// Asks the nodes what they have in the volumes and host folders that a command newly gives to services. The core then
// decides where those run, and what is a danger.

import { confinementOfScopes } from "#auth/roles.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import type { DeployResult } from "#core/commands/stacks/deploy-stack.ts";
import { withFoundData } from "#core/commands/stacks/found-data.ts";
import { withOtherWriters } from "#core/commands/volumes/other-writers.ts";
import { sourcesToInspect } from "#core/facts/stacks/data-needs.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { Node } from "#core/model/records.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

/** For a node without whose answer the command goes on. */
const ANSWER_TIMEOUT_MS = 3_000;
/** A command fails without such an answer, so a busy node gets time. */
const CHECK_TIMEOUT_MS = 20_000;

type Places = ReadonlyMap<string, PlaceFacts>;
/** The command fails unless a working node answers about `awaited`. */
type Question = { readonly verb: string; readonly sources: readonly string[]; readonly awaited: readonly string[] };

/** Unless it is a dry run, it rejects if a working node does not answer. The warnings name the nodes that are away. */
export async function withExistingData<Result extends DeployResult>(
  deps: ApiDependencies,
  actor: Actor,
  deploy: Command<Result>,
  isDryRun: boolean,
): Promise<{ readonly command: Command<Result>; readonly warnings: readonly string[] }> {
  const { sources, awaited } = deps.backend.dryRun((state, context) => {
    const outcome = deploy(state, context);
    return { ...outcome, result: sourcesToInspect(state, stateAfter(state, outcome.changes), outcome.result.stack) };
  });
  if (sources.length === 0) return { command: deploy, warnings: [] };
  const nodes = [...deps.backend.world().state.node.values()].filter((node) => node.confirmedDeadAtMs === undefined);
  const found = await askNodes(deps, actor, nodes, { verb: "deploy", sources, awaited: isDryRun ? [] : awaited });
  const unasked = nodes.filter(({ id }) => !found.has(id)).map(({ name }) => name);
  return {
    command: withoutForeignNames(actor, withFoundData(found, deploy)),
    warnings: unasked.length === 0 ? [] : unaskedWarnings(unasked.sort(), awaited),
  };
}

/** For `adopt` and `use`, which give services what `node` has in these volumes. */
export async function withWritersChecked<Result>(
  deps: ApiDependencies,
  actor: Actor,
  { node, volumes }: { readonly node: Node; readonly volumes: readonly string[] },
  command: Command<Result>,
): Promise<Command<Result>> {
  const found = await askNodes(deps, actor, [node], { verb: "use that data", sources: volumes, awaited: volumes });
  return withoutForeignNames(actor, withOtherWriters(found, command));
}

/** A confined token may neither learn the name of somebody else's container, nor agree to share its files. */
function withoutForeignNames<Result>({ scopes }: Actor, command: Command<Result>): Command<Result> {
  if (confinementOfScopes(scopes) === undefined) return command;
  return (state, context) => {
    const outcome = command(state, context);
    const danger = outcome.dangers?.find(({ kind }) => kind === "data_in_use");
    if (danger === undefined) return outcome;
    throw new DavitError("conflict", `cannot use ${danger.subject}: it is in use on its node`, {
      hint: "give it another name, or ask an administrator to run this command once",
    });
  };
}

function unaskedWarnings(nodes: readonly string[], awaited: readonly string[]): readonly string[] {
  const { folders = [], volumes = [] } = Object.groupBy(awaited, (one) => (isHostPath(one) ? "folders" : "volumes"));
  const node = nodes.length === 1 ? nodes.join() : "NODE";
  const describe = (places: string, remedy: string): string =>
    `${nodes.join(", ")} could not be asked for ${places}, so the service starts without any data that is there. To use such data, ${remedy} when the node is back`;
  const use = `run \`davit volume use ${volumes.length === 1 ? volumes.join() : "VOLUME"} --node ${node}\``;
  return [
    ...(volumes.length === 0 ? [] : [describe(`a Docker volume ${volumes.join(" or ")}`, use)]),
    ...(folders.length === 0 ? [] : [describe(folders.join(" or "), `add the constraint node.hostname == ${node}`)]),
  ];
}

async function askNodes(
  deps: ApiDependencies,
  actor: Actor,
  nodes: readonly Node[],
  question: Question,
): Promise<ReadonlyMap<NodeId, Places>> {
  const answers = await Promise.all(nodes.map((node) => askNode(deps, actor, node, question)));
  return new Map(nodes.flatMap(({ id }, index) => (answers[index] === undefined ? [] : [[id, answers[index]]])));
}

/** Returns undefined if the node cannot be asked. */
async function askNode(
  { backend, options, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  node: Node,
  { verb, sources, awaited }: Question,
): Promise<Places | undefined> {
  const isReady = (): boolean => backend.world().presence.get(node.id) === "ready";
  if (!isReady()) return undefined;
  // An edge node stays ready while its link is down.
  const mustAnswer = awaited.length > 0 && node.edge === undefined && node.availability === "active";
  const timeoutMs = mustAnswer ? CHECK_TIMEOUT_MS : ANSWER_TIMEOUT_MS;
  const request = nodeStreamLimits
    .during(actor, node, () => backend.findData(node.id, sources))
    .catch((error: unknown) => ({ error }));
  const timeout = { error: new Error(`it did not answer within ${timeoutMs / 1_000} s`) };
  const answer = await answerWithin(options.clock, timeoutMs, request, timeout);
  // An agent that is not upgraded yet cannot look into folders.
  if (!("error" in answer)) return answer.size === 0 ? undefined : answer;
  if (!mustAnswer || !isReady()) return undefined;
  throw new DavitError(
    "unavailable",
    `cannot ${verb}: cannot check whether ${node.name} already has data for ${awaited.join(", ")}: ${reasonOf(answer.error)}`,
    { hint: `run the command again. To go on without that node, first run \`davit node pause ${node.name}\`` },
  );
}
