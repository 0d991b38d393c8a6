// Says what would be lost with one copy of a volume's data. It works on the API's views. A volume's current data is on
// its `nodes`, or on `tiedTo` if a global service has separate data on further nodes. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { AcceptedRisk, CopyRiskView, VolumeSizeView, VolumeView } from "#contract/volumes/volumes.ts";
import { formatBytes } from "../base/format-bytes.ts";
import type { AgeMsOf } from "./data-advice.ts";

/**
 * If most of a volume's data was deleted or rewritten, davit preserves the replica's earlier data as a "kept copy".
 * A warning about the kept copy is shown for this long. Afterwards only `davit volume ls` lists the copy.
 */
export const KEPT_COPY_WARNING_MS = 86_400_000;

export type DataFacts = {
  readonly volumes: readonly VolumeView[];
  readonly nodes: readonly Pick<NodeView, "name" | "presence" | "keptVolumes">[];
  /** Measured just now, so they show a deletion or a failure that the coordinator has not noticed yet. */
  readonly sizes: readonly VolumeSizeView[];
  readonly ageMsOf: AgeMsOf;
};

export type Copy = Pick<CopyRiskView, "volume" | "node" | "kind">;
type Verdict = Pick<CopyRiskView, "risk" | "reason" | "hint">;

const RISK_RANKS = { covered: 0, own_writes: 1, maybe_last: 2, current_unavailable: 3 } as const;
const COVERED: Verdict = { risk: "covered", reason: "the current data continues it" };
const ONLY_DATA: Verdict = { risk: "own_writes", reason: "it may have writes that exist nowhere else" };

/** Returns the highest of the risks that exceed the accepted one. */
export function worstRiskAbove<Item extends Verdict>(
  accepted: Verdict["risk"],
  items: readonly Item[],
): Item | undefined {
  return items
    .filter(({ risk }) => RISK_RANKS[risk] > RISK_RANKS[accepted])
    .sort((a, b) => RISK_RANKS[b.risk] - RISK_RANKS[a.risk])[0];
}

/** Returns what a user accepts by agreeing to the deletion of these copies. */
export function riskToAccept(copies: readonly Verdict[]): AcceptedRisk {
  const risk = worstRiskAbove("covered", copies)?.risk ?? "covered";
  return risk === "current_unavailable" ? "maybe_last" : risk;
}

/** Lists the copies with their risks and sizes. */
export function copyRisks(facts: DataFacts, copies = allCopies(facts)): readonly CopyRiskView[] {
  return copies.map((copy) => {
    const bytes = sizeOf(facts, copy.volume, copy.node)?.bytes;
    return { ...copy, ...riskOfLosing(copy, facts), ...(bytes !== undefined && { bytes }) };
  });
}

export function allCopies({ volumes, nodes }: DataFacts): readonly Copy[] {
  const nodeNames = nodes.map(({ name }) => name);
  const kept = nodes.flatMap(({ name, keptVolumes = [] }) =>
    keptVolumes.map((volume): Copy => ({ volume, node: name, kind: "kept" })),
  );
  return [...volumes.flatMap((volume) => copiesOf(volume, nodeNames)), ...kept];
}

function copiesOf(volume: VolumeView, allNodes: readonly string[]): readonly Copy[] {
  const { name, nodes, removedNodes = [], oldOn = [], copy, replaced, isMissing, hold, transfer } = volume;
  const on = (kind: Copy["kind"], names: readonly string[]): readonly Copy[] =>
    names.map((node) => ({ volume: name, node, kind }));
  const dataNodes = [...nodes, ...removedNodes];
  const targets = transfer === undefined ? [] : [transfer.to];
  return [
    ...(replaced === undefined
      ? on("current", isMissing === true ? [] : dataNodes)
      : on("replaced", dataNodes.length > 0 ? dataNodes : [""])),
    ...on("old", oldOn),
    ...on("second", copy?.at === undefined ? [] : [copy.node]),
    // While a volume is on hold, any node may have its newest data.
    ...on("possible", hold === undefined ? targets : allNodes),
  ];
}

function riskOfLosing({ volume: name, node, kind }: Copy, facts: DataFacts): Verdict {
  const volume = facts.volumes.find((other) => other.name === name);
  if (volume === undefined) return ONLY_DATA;
  switch (kind) {
    // A second copy or a backup lacks the newest writes.
    case "current":
    case "kept":
      return ONLY_DATA;
    case "possible":
      return ifUnavailable(facts, volume) ?? ONLY_DATA;
    case "second": {
      const reason = describeShrinkage(facts, volume, sizeOf(facts, name, node)?.bytes);
      return ifUnavailable(facts, volume) ?? (reason === undefined ? COVERED : { risk: "maybe_last", reason });
    }
    case "replaced": {
      if (volume.isMissing === true && volume.oldOn === undefined) return ownWrites(name, name);
      const original = facts.volumes.find((other) => other.name === volume.replaced?.volume);
      return (original && (ifUnavailable(facts, original) ?? ifEmptied(facts, original))) ?? ownWrites(name, name);
    }
    case "old": {
      const own = riskOfOldCopy(facts, volume, node);
      return worstRiskAbove(own.risk, risksForOtherVolumes(facts, volume, node)) ?? own;
    }
  }
}

/** Names the volumes whose measurements decide the risks of these copies. */
export function volumesToMeasure({ volumes }: DataFacts, copies: readonly Copy[]): ReadonlySet<string> {
  const names = new Set<string>();
  for (const { volume: name, node, kind } of copies) {
    const volume = volumes.find((other) => other.name === name);
    if (volume === undefined || kind === "current" || kind === "kept") continue;
    names.add(name).add(volume.replaced?.volume ?? name);
    for (const { other } of oldCopiesUsedWith(volumes, volume, node)) names.add(other.name);
  }
  for (const { name, replaced } of volumes) if (replaced !== undefined && names.has(replaced.volume)) names.add(name);
  return names;
}

function riskOfOldCopy(facts: DataFacts, volume: VolumeView, node: string): Verdict {
  const isCovered = sizeOf(facts, volume.name, node)?.isCoveredByCurrentData === true;
  return (
    ifUnavailable(facts, volume) ??
    ifEmptied(facts, volume) ??
    (isCovered ? COVERED : ownWrites(`the old data on ${node}`, volume.name))
  );
}

/** A service can go back to an old copy only if all its volumes have one on that node. */
function risksForOtherVolumes(facts: DataFacts, volume: VolumeView, node: string): readonly Verdict[] {
  return oldCopiesUsedWith(facts.volumes, volume, node).map(({ other, service }) => {
    const verdict = riskOfOldCopy(facts, other, node);
    return {
      ...verdict,
      reason: `${service} needs it to use the old data of ${other.name}`,
      ...(verdict.risk !== "current_unavailable" && { hint: pruneHint(volume.name, verdict.risk) }),
    };
  });
}

function oldCopiesUsedWith(
  volumes: readonly VolumeView[],
  volume: VolumeView,
  node: string,
): readonly { readonly other: VolumeView; readonly service: string }[] {
  return volumes.flatMap((other) => {
    const service = other.services?.find((name) => volume.services?.includes(name));
    return other !== volume && service !== undefined && other.oldOn?.includes(node) === true ? { other, service } : [];
  });
}

function pruneHint(volume: string, risk: AcceptedRisk): string {
  const command = `davit volume prune ${volume}`;
  return risk === "maybe_last" ? `to delete it anyway: \`${command} --force\`` : `to delete it: \`${command}\``;
}

function ownWrites(data: string, volume: string): Verdict {
  const risk = "own_writes";
  return { risk, reason: `${data} may have writes that the current data lacks`, hint: pruneHint(volume, risk) };
}

/** Applies if the volume's current data is in doubt, in transfer, missing or unreachable. */
function ifUnavailable(facts: DataFacts, volume: VolumeView): Verdict | undefined {
  const { name, nodes, tiedTo = nodes, removedNodes = [], hold } = volume;
  const risk = "current_unavailable";
  if (hold !== undefined) return { risk, reason: hold.reason, hint: hold.hint };
  if (volume.transfer !== undefined)
    return { risk, reason: "a transfer of its data is in progress", hint: "try again when it has ended" };
  const location = [...tiedTo, ...removedNodes].join(", ");
  const isMissing = volume.isMissing ?? tiedTo.some((node) => sizeOf(facts, name, node)?.isMissing);
  const answers = (node: string): boolean => isNodeReady(facts, node) && !sizeOf(facts, name, node)?.isUnreachable;
  if (!isMissing && removedNodes.length === 0 && tiedTo.every(answers)) return undefined;
  const cause = isMissing ? `is gone from ${location}` : `is on ${location}, which does not answer`;
  return {
    risk,
    reason: `its current data ${cause}, so the old data may be all that is left`,
    hint: "`davit status` shows how to get the data back",
  };
}

/** Applies if the volume's current data may have lost its earlier contents. */
function ifEmptied(facts: DataFacts, volume: VolumeView): Verdict | undefined {
  const { volumes, ageMsOf } = facts;
  const { name, nodes, tiedTo = nodes, oldOn = [] } = volume;
  const measure = (data: string, node: string) => ({ node, ...sizeOf(facts, data, node) });
  const oldSizes = [
    ...oldOn.map((node) => measure(name, node)),
    ...volumes
      .filter(({ replaced }) => replaced?.volume === name)
      .flatMap((other) => [...other.nodes, ...(other.removedNodes ?? [])].map((node) => measure(other.name, node))),
  ];
  const unmeasuredNodes = [...tiedTo.map((node) => measure(name, node)), ...oldSizes]
    .filter(({ bytes, isMissing }) => bytes === undefined && isMissing !== true)
    .map(({ node }) => node);
  const hasKeptCopy = volumes.some(
    ({ replaced }) =>
      replaced?.volume === volume.name && replaced.isKeptCopy && ageMsOf(replaced.at) < KEPT_COPY_WARNING_MS,
  );
  const causes = [
    volume.nodes.length === 0 && "it has no current data",
    volume.isForgotten === true &&
      "it may have started empty after `davit volume forget`, `davit volume rm --keep-data` or `davit node rm --volumes`",
    hasKeptCopy && "during the last day it has lost most of its data, or its second copy was changed by hand",
    describeShrinkage(facts, volume, Math.max(0, ...oldSizes.map((size) => size.bytes ?? 0))) ?? false,
    unmeasuredNodes.length > 0 &&
      `davit cannot measure and compare the data on ${[...new Set(unmeasuredNodes)].join(", ")}`,
  ];
  const cause = causes.find((text) => text !== false);
  if (cause === undefined) return undefined;
  const risk = "maybe_last";
  return { risk, reason: `${cause}, so the old data may be all that is left`, hint: pruneHint(name, risk) };
}

/** Returns undefined unless the volume's current data has less than half of `oldBytes`. */
function describeShrinkage(facts: DataFacts, volume: VolumeView, oldBytes = 0): string | undefined {
  const { name, nodes, tiedTo = nodes } = volume;
  const currentBytes = sizeOf(facts, name, tiedTo[0])?.bytes;
  if (currentBytes === undefined || oldBytes === 0 || currentBytes > oldBytes / 2) return undefined;
  return `the current data of ${name} has only ${formatBytes(currentBytes)} instead of ${formatBytes(oldBytes)}`;
}

export function isNodeReady({ nodes }: Pick<DataFacts, "nodes">, node: string): boolean {
  return nodes.some(({ name, presence }) => name === node && presence === "ready");
}

function sizeOf({ sizes }: DataFacts, volume: string, node: string | undefined): VolumeSizeView | undefined {
  return sizes.find((size) => size.volume === volume && size.node === node);
}
