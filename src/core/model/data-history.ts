// Defines the history that each copy of a volume's data carries on its node, and the rules that compare histories.
// Generations, never clocks, tell which copy is the newest, as DRBD's generation UUIDs do. Pure.

/** Limits the size of a lineage. A copy that has missed more generations counts as unrelated, so davit asks the user. */
const MAX_SUPERSEDED_GENERATIONS = 100;

/**
 * A generation begins with each decision about which data a volume's tasks use: a move, a promotion, an import, a
 * restore or a user's choice.
 */
export type Lineage = {
  readonly generation: string;
  /** The generations that this one descends from or was chosen over, newest first. */
  readonly supersedes: readonly string[];
};

/** Tasks use `primary` data. A `replica` is a copy that no task has had. `stale` data stays until a user deletes it. */
export type DataRole = "primary" | "replica" | "stale";

export type DataHistory = {
  /** The name of the volume that the data belongs to. Replaced data is stored under another name. */
  readonly volume: string;
  /**
   * Identifies the contents over time. Copies inherit it, while imported, recreated and reactivated stale data gets a
   * new one. So a replica is an earlier state of all data with the same ID.
   */
  readonly dataId: string;
  readonly lineage: Lineage;
  readonly role: DataRole;
  /** When a task last had the data, or when a replica was copied. It is only shown to users. */
  readonly usedAtMs?: number;
  /** For stale data: the generation that took its place, and the name of that generation's node. */
  readonly supersededBy?: { readonly lineage: Lineage; readonly node?: string };
};

/** Returns the lineage of a new generation that supersedes all of the given ones. */
export function nextLineage(generation: string, ...earlier: readonly (Lineage | undefined)[]): Lineage {
  const lineages = earlier.filter((lineage) => lineage !== undefined);
  const generations = new Set([
    ...lineages.map((lineage) => lineage.generation),
    ...lineages.flatMap((lineage) => lineage.supersedes),
  ]);
  generations.delete(generation);
  return { generation, supersedes: [...generations].slice(0, MAX_SUPERSEDED_GENERATIONS) };
}

/** Whether the lineage is at this generation or supersedes it. */
export function includesGeneration(lineage: Lineage | undefined, generation: string): boolean {
  return lineage !== undefined && (lineage.generation === generation || lineage.supersedes.includes(generation));
}

/** Returns the lineages that a copy knows: its own, and the one that superseded it. */
export function lineagesOf({ lineage, supersededBy }: DataHistory): readonly Lineage[] {
  return supersededBy === undefined ? [lineage] : [lineage, supersededBy.lineage];
}

/** Whether the coordinator has chosen this data in a decision that the data's history does not record yet. */
export function isNewChoice(history: DataHistory, assigned: Lineage | undefined): assigned is Lineage {
  return assigned !== undefined && !lineagesOf(history).some((known) => includesGeneration(known, assigned.generation));
}

/**
 * Whether a task may use the data, given the lineage that the coordinator assigned. A coordinator with an old state
 * names a generation that the history already knows, so it cannot start a task from a replica or from stale data.
 */
export function mayUseData(history: DataHistory, assigned: Lineage | undefined): boolean {
  return history.role === "primary" || isNewChoice(history, assigned);
}
