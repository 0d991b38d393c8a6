// Builds the preview of a restore that the user confirms. Pure.

import { clusterOf } from "../../core/facts/nodes.ts";
import { type CopyPosition, positionOfCopy } from "../../core/model/state-copy.ts";
import type { Adoption } from "../../core/restore/adopt.ts";
import type { NodePreview, RestorePreview } from "../../ports/restorer.ts";
import type { Loaded } from "../../ports/store.ts";
import type { NodeAnswer } from "./ask-node.ts";

export function previewOf(
  { state, chain, revision }: Loaded,
  answers: readonly NodeAnswer[],
  { notes }: Adoption,
): RestorePreview {
  const position = { epoch: chain.at(-1)?.epoch ?? 0, revision };
  const nodes = answers.map((answer) => nodeOf(answer, position)).sort((a, b) => (a.name < b.name ? -1 : 1));
  const silent = nodes.filter(({ tasks }) => tasks === undefined).map(({ name }) => name);
  return { clusterId: clusterOf(state).id, revision, nodes, notes: [...notes, ...noteSilent(silent)] };
}

function noteSilent(names: readonly string[]): readonly string[] {
  if (names.length === 0) return [];
  return [
    `${names.join(", ")} did not answer: containers that started there after the backup was made stop when the coordinator connects. To keep them, solve the problem first, then run the command again`,
  ];
}

function nodeOf({ node, report, problem }: NodeAnswer, position: CopyPosition): NodePreview {
  const newest = report?.copies
    .filter((name) => isNewer(name, position))
    .sort()
    .at(-1);
  return {
    name: node.name,
    host: node.address.host,
    ...(report === undefined ? {} : { tasks: report.tasks.filter(({ desired }) => desired === "running").length }),
    problem,
    ...(newest === undefined ? {} : { newerCopy: newest }),
  };
}

function isNewer(name: string, { epoch, revision }: CopyPosition): boolean {
  const copy = positionOfCopy(name);
  return copy !== undefined && (copy.epoch > epoch || (copy.epoch === epoch && copy.revision > revision));
}
