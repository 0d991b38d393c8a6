// Gathers the facts with which the core decides whether a request may delete data. The nodes are asked first, because a
// node that has just failed still counts as ready for some seconds. The records are read again in the commit.

import type { AcceptedRisk, VolumeSizeView } from "#contract/volumes/volumes.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { Command } from "#core/commands/base/command.ts";
import { createdNodesOf, dataNodesOf } from "#core/facts/volumes/copies.ts";
import type { Volume } from "#core/model/records.ts";
import type { State, World } from "#core/model/world.ts";
import { checkDeletion, copiesAtRisk, type Deletion } from "#core/volumes/check-deletion.ts";
import { allCopies, copyRisks, type DataFacts, volumesToMeasure } from "#core/volumes/data-risk.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { keptVolumesOn, SIZES_TIMEOUT_MS, volumeSizes, volumeViews } from "../../views/volumes/volume-views.ts";

/** What a request without `accept` accepts. It names its data, which is enough for `own_writes`. */
export const DEFAULT_ACCEPTED_RISK: AcceptedRisk = "own_writes";

/** Combines the coordinator's records with what the nodes have measured. */
export function dataFacts(world: World, sizes: readonly VolumeSizeView[], nowMs: number): DataFacts {
  const nodes = [...world.state.node.values()].map((node) => ({
    name: node.name,
    presence: world.presence.get(node.id) ?? "silent",
    ...optionalField("keptVolumes", keptVolumesOn(world, node)),
  }));
  return { volumes: volumeViews(world.state), nodes, sizes, ageMsOf: (time) => nowMs - Date.parse(time) };
}

/** Measures the data. Returns a check that throws `conflict` if the deletion risks more than is accepted. */
export async function prepareDeletionCheck(
  deps: ApiDependencies,
  actor: Actor,
  deletion: Deletion,
  accepted: AcceptedRisk,
): Promise<(state: State) => void> {
  const { backend, nodeQueries } = deps;
  const before = dataFacts(backend.world(), [], backend.nowMs());
  const names = volumesToMeasure(before, copiesAtRisk(deletion, allCopies(before)));
  const volumes = [...backend.world().state.volume.values()].filter(({ name }) => names.has(name));
  const measure = () => nodeQueries.run(actor, "deletion", [...names].join(), () => volumeSizes(deps, actor, volumes));
  // Sizes take seconds to measure, and cannot show a risk above `maybe_last`.
  const measured = accepted === "maybe_last" ? [] : await measure();
  const sizes = [...(await findUnavailableData(deps, volumes)), ...measured];
  return (state) => {
    const facts = dataFacts({ ...backend.world(), state }, sizes, backend.nowMs());
    const risks = copyRisks(facts, copiesAtRisk(deletion, allCopies(facts)));
    checkDeletion(deletion, accepted, { volumes: facts.volumes, risks });
  };
}

/** The command's own refusals come first, because accepting a risk would not end them. */
export function withCheck<Result>(command: Command<Result>, check: (state: State) => void): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    check(state);
    return outcome;
  };
}

/** Lists the current data that its node lacks, or whose node does not answer. */
async function findUnavailableData(
  { backend, options }: ApiDependencies,
  volumes: readonly Volume[],
): Promise<readonly VolumeSizeView[]> {
  const { state, presence } = backend.world();
  const queries = [...state.node.values()].map(async ({ id: nodeId, name: node }) => {
    const names = volumes.flatMap(({ id, name }) => {
      const pin = state.volumePin.get(id);
      return dataNodesOf(pin).includes(nodeId) && createdNodesOf(pin).includes(nodeId) ? name : [];
    });
    if (names.length === 0 || presence.get(nodeId) !== "ready") return [];
    const query = backend.missingVolumes(nodeId, names).catch(() => undefined);
    const missing = await answerWithin(options.clock, SIZES_TIMEOUT_MS, query, undefined);
    return missing === undefined
      ? names.map((volume): VolumeSizeView => ({ volume, node, isUnreachable: true }))
      : missing.map((volume): VolumeSizeView => ({ volume, node, isMissing: true }));
  });
  return (await Promise.all(queries)).flat();
}
