// Refuses a deletion that risks more than its user has accepted. data-risk.ts says what the risks are. Pure.

import type { AcceptedRisk, CopyRiskView, VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "../base/errors.ts";
import { type Copy, worstRiskAbove } from "./data-risk.ts";

/** What a request deletes. Volumes and nodes are given by name. */
export type Deletion =
  | { readonly kind: "old_copies"; readonly volume: string; readonly node?: string | undefined }
  | { readonly kind: "volume"; readonly volume: string }
  | { readonly kind: "node"; readonly node: string };

/** Returns the copies whose risks count. Whoever deletes a whole volume does not need its old copies either. */
export function copiesAtRisk<Item extends Copy>(deletion: Deletion, copies: readonly Item[]): readonly Item[] {
  return copies.filter(({ volume, node, kind }) => {
    if (deletion.kind === "node") return node === deletion.node;
    if (volume !== deletion.volume) return false;
    if (deletion.kind === "volume") return kind === "current" || kind === "replaced";
    return kind === "old" && node === (deletion.node ?? node);
  });
}

export type VolumeRisks = { readonly volumes: readonly VolumeView[]; readonly risks: readonly CopyRiskView[] };

/** External volumes stay on the host of a removed node. They count only while a copy there may be needed. */
export function risksOfDeletion(deletion: Deletion, { volumes, risks }: VolumeRisks): readonly CopyRiskView[] {
  const stays = ({ volume, risk }: CopyRiskView): boolean =>
    risk !== "current_unavailable" && volumes.some(({ name, external }) => external && name === volume);
  return copiesAtRisk(deletion, risks).filter((copy) => deletion.kind !== "node" || !stays(copy));
}

/** Throws `conflict` if a risk of the deletion exceeds the accepted one. Nobody can accept `current_unavailable`. */
export function checkDeletion(deletion: Deletion, accepted: AcceptedRisk, input: VolumeRisks): void {
  const worst = worstRiskAbove(accepted, risksOfDeletion(deletion, input));
  if (worst === undefined) return;
  const { volume, kind, risk, reason, hint = `to delete it: \`davit volume rm ${volume}\`` } = worst;
  const original = input.volumes.find(({ name }) => name === volume)?.replaced?.volume;
  const owner = kind === "replaced" ? (original ?? volume) : volume;
  const parameter = risk === "current_unavailable" ? "" : ` (API: accept=${risk})`;
  if (deletion.kind !== "node") {
    const data = kind === "old" ? `the old data of ${volume}` : volume;
    const origin = owner === volume ? "" : `, which is old data of ${owner}`;
    throw new DavitError("conflict", `cannot delete ${data}${origin}: ${reason}`, { hint: hint + parameter });
  }
  const override = parameter && `. To delete it: \`davit node rm ${deletion.node} --volumes${parameter}\``;
  throw new DavitError(
    "conflict",
    `cannot delete the volumes of ${deletion.node}: it ${kind === "possible" ? "may have" : "has"} a copy of ${owner}: ${reason}`,
    { hint: `to remove the node and leave the data on its host, leave out --volumes${override}` },
  );
}
