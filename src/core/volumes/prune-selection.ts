// Selects the data that `davit volume prune` deletes. Old data means outdated copies (`oldOn`), and volumes that hold
// another volume's previous data (`replaced`). Old data stays if its risk is higher than the user has accepted. Pure.

import type { AcceptedRisk, CopyRiskView, VolumeView } from "#contract/volumes/volumes.ts";
import { risksOfDeletion, type VolumeRisks } from "./check-deletion.ts";
import { worstRiskAbove } from "./data-risk.ts";

export type PruneSelection = {
  /** The volumes that are deleted entirely. */
  readonly unused: readonly VolumeView[];
  /** The volumes that lose only their outdated copies. With `keepsOtherCopies`, `oldOn` lists only those that go. */
  readonly withStaleData: readonly (VolumeView & { readonly keepsOtherCopies?: true })[];
  /** Explains which old data stays. */
  readonly notes: readonly string[];
};

type PruneOptions = {
  readonly all: boolean;
  readonly force: boolean;
  /** The volumes that the user has named. If there are none, all volumes are considered. */
  readonly names: readonly string[];
  /** If set, only the outdated copies on this node are deleted. */
  readonly node?: string | undefined;
};

/** Returns the risk that the user accepts for old data. */
export function riskAcceptedByPrune({ force, names }: PruneOptions): AcceptedRisk {
  if (force) return "maybe_last";
  return names.length === 0 ? "covered" : "own_writes";
}

export function selectForPrune(input: VolumeRisks, options: PruneOptions): PruneSelection {
  const selection = selectOnAllNodes(input, options);
  const { node } = options;
  if (node === undefined) return selection;
  const withStaleData = selection.withStaleData
    .filter(({ oldOn }) => oldOn?.includes(node) === true)
    .map((volume) => ({ ...volume, oldOn: [node], keepsOtherCopies: true as const }));
  return { ...selection, unused: [], withStaleData };
}

function selectOnAllNodes(input: VolumeRisks, options: PruneOptions): PruneSelection {
  const { all, names } = options;
  const accepted = riskAcceptedByPrune(options);
  const isNamed = ({ name, replaced }: VolumeView): boolean =>
    names.includes(name) || (replaced !== undefined && names.includes(replaced.volume));
  const isConsidered = (volume: VolumeView): boolean => names.length === 0 || isNamed(volume);
  const needsName = accepted === "covered";
  const withoutServices = input.volumes
    .filter(isConsidered)
    .filter(
      ({ services = [], external, replaced, hold }) =>
        (all || replaced !== undefined) && services.length === 0 && !external && hold === undefined,
    );
  const inDoubt = withoutServices.filter(
    (volume) =>
      (volume.isDeclaredExternal === true ? names.length === 0 : needsName) && stillNeededNote(volume) !== undefined,
  );
  const candidates = withoutServices.filter((volume) => !inDoubt.includes(volume));
  const remaining = input.volumes.filter((volume) => !candidates.includes(volume));
  const notes = new Set(inDoubt.flatMap((volume) => stillNeededNote(volume) ?? []));
  const isKept = (name: string, risks: readonly CopyRiskView[]): boolean => {
    const { reason, hint } = worstRiskAbove(accepted, risks) ?? {};
    if (reason !== undefined)
      notes.add(`keeping the old data of ${name}: ${reason}${hint === undefined ? "" : `\n  ${hint}`}`);
    return reason !== undefined;
  };

  const withStaleData = remaining.filter(isConsidered).flatMap((volume): PruneSelection["withStaleData"] => {
    const oldOn = risksOfDeletion({ kind: "old_copies", volume: volume.name }, input)
      .filter((copy) => volume.oldOn?.includes(copy.node) === true && !isKept(volume.name, [copy]))
      .map(({ node }) => node);
    if (oldOn.length === 0) return [];
    return [oldOn.length === volume.oldOn?.length ? volume : { ...volume, oldOn, keepsOtherCopies: true }];
  });
  const unused = candidates.filter(({ name, replaced }) => {
    if (replaced === undefined) return true;
    const original = remaining.find((volume) => volume.name === replaced.volume);
    // `--all` asks for the deletion of data that no service uses, so it includes the replaced data of such volumes.
    if (original === undefined && all) return true;
    return !isKept(replaced.volume, risksOfDeletion({ kind: "volume", volume: name }, input));
  });
  // `davit volume forget` sets `isForgotten`, and deleting a volume's old copies clears it. So a forgotten volume
  // without old copies is included too if all of its replaced data is deleted, only to clear that flag.
  const forgottenWithoutCopies = remaining.filter(({ name, oldOn, isForgotten }) => {
    const replacedData = input.volumes.filter(({ replaced }) => replaced?.volume === name);
    const losesAll = replacedData.length > 0 && replacedData.every((volume) => unused.includes(volume));
    return isForgotten === true && oldOn === undefined && losesAll;
  });
  return { unused, withStaleData: [...withStaleData, ...forgottenWithoutCopies], notes: [...notes] };
}

/** Returns a note if a service may need the volume, although none mounts it. */
function stillNeededNote({
  name,
  replaced,
  formerServices,
  mayHaveUnknownServices,
  isDeclaredExternal,
}: VolumeView): string | undefined {
  const note = (reason: string): string => `keeping ${name}: ${reason}\n  to delete it: \`davit volume rm ${name}\``;
  if (isDeclaredExternal === true) return note("its stack has declared it as external");
  if (formerServices !== undefined)
    return note(
      `${formerServices.join(", ")} used it until a deployment or a rollback, so it may have writes that exist nowhere else`,
    );
  return replaced === undefined && mayHaveUnknownServices === true
    ? note(
        "davit has found it on a host, or the coordinator was restored, so a stack that is not deployed yet may need it",
      )
    : undefined;
}

/** Whether `selection` deletes the same data as `listed`, and the volumes' current data is on the same nodes. */
export function isSameSelection(listed: PruneSelection, selection: PruneSelection): boolean {
  const keyOf = ({ unused, withStaleData }: PruneSelection): string =>
    JSON.stringify([unused, withStaleData].map((volumes) => volumes.map(({ id, nodes, oldOn }) => [id, nodes, oldOn])));
  return keyOf(listed) === keyOf(selection);
}
