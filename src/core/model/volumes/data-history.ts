// Defines the history that a node stores with its copy of a volume's data, and the rules that compare histories. As in
// DRBD, generation IDs decide which copy is the newest. Clocks never decide that. Pure.

/**
 * The number of earlier generations that a history lists. A copy that is further behind counts as unrelated, so davit
 * asks the user.
 */
const MAX_SUPERSEDED_GENERATIONS = 100;
const MAX_LAST_STARTS = 50;
const MIN_UNCHANGED_FRACTION = 0.1;
/** Smaller volumes are not checked, because a program with few files often rewrites all of them in normal operation. */
const MIN_FILES_FOR_DATA_LOSS_CHECK = 20;

/**
 * A generation and its predecessors. A new generation begins whenever a volume's tasks switch to other data. That
 * happens when the volume is moved, a replica is promoted to primary, data is imported or restored, or a user chooses
 * one of several copies.
 */
export type Lineage = {
  readonly generation: string;
  /** The generations that this one descends from or was chosen over, newest first. */
  readonly supersedes: readonly string[];
};

/**
 * `primary` is the data that tasks use. A `replica` is a copy that no task has used. `stale` data is an outdated copy,
 * which stays until a user deletes it.
 */
export type DataRole = "primary" | "replica" | "stale";

/** The start of a task. All volumes of one task get the same time. */
type TaskStart = { readonly service: string; readonly atMs: number };

export type DataHistory = {
  /** The name of the volume that the data belongs to. Replaced data is stored under another name. */
  readonly volume: string;
  /**
   * Identifies one continuous sequence of writes. Copies inherit the ID. The data gets a new ID when it is imported,
   * when the volume is recreated, and when stale data is used again. So a replica is an earlier state of any data with
   * the same ID.
   */
  readonly dataId: string;
  readonly lineage: Lineage;
  readonly role: DataRole;
  /** When a task last had the data, or when a replica was copied. It is only shown to users. */
  readonly usedAtMs?: number;
  /** Each service's last start with this data, newest first. It shows a restored coordinator which volume a service uses. */
  readonly lastStarts?: readonly TaskStart[];
  /**
   * The stacks whose tasks have had this data, newest first, with "" for a service without a stack. Names do not tell
   * that: `shop_a_db` can be a service of `shop` or of `shop_a`.
   */
  readonly stacks?: readonly string[];
  /**
   * How often the data has been read for a copy. A replica stores the count from the time it was copied. If the primary
   * data has a lower count, the primary's disk has gone back to an earlier state.
   */
  readonly copyCount?: number;
  /** Set on a copy that had files when it was made. No task uses a copy, so if it is empty later, it has been lost. */
  readonly hadFiles?: true;
  /** For stale data: the generation that took its place, and the name of that generation's node. */
  readonly supersededBy?: { readonly lineage: Lineage; readonly node?: string };
  /**
   * Set before `--delete-previous` deletes the data to make space. If the import or restore then fails, the data counts
   * as missing, whichever files are left.
   */
  readonly isDeleted?: true;
  /**
   * The size of a replica's files. Set only if the replica was kept because somebody had changed it, or because the
   * next copy was older or lacked most of its data.
   */
  readonly keptBytes?: number;
};

/** Whose task starts. `service` is absent for `davit run`, whose mounts say nothing about those of a service. */
export type TaskOwner = { readonly stack?: string | undefined; readonly service?: string | undefined };

export function withTaskStart(history: DataHistory, { stack = "", service }: TaskOwner, atMs: number): DataHistory {
  const stacks = [...new Set([stack, ...(history.stacks ?? [])])].slice(0, MAX_LAST_STARTS);
  if (service === undefined) return { ...history, stacks };
  const others = (history.lastStarts ?? []).filter((start) => start.service !== service);
  return { ...history, stacks, lastStarts: [{ service, atMs }, ...others].slice(0, MAX_LAST_STARTS) };
}

/** Returns the lineage of a new generation that supersedes all `earlier` lineages. */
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

/** Returns the lineages in a history: the data's own lineage, and the lineage that superseded it. */
export function lineagesOf({ lineage, supersededBy }: DataHistory): readonly Lineage[] {
  return supersededBy === undefined ? [lineage] : [lineage, supersededBy.lineage];
}

/** Whether the coordinator has assigned a generation that the history does not contain yet, as after a promotion. */
export function isNewGeneration(history: DataHistory, assigned: Lineage | undefined): assigned is Lineage {
  return assigned !== undefined && !lineagesOf(history).some((known) => includesGeneration(known, assigned.generation));
}

/** Whether the history is from before the generation `assigned`. */
export function isBeforeGeneration(history: DataHistory | undefined, assigned: Lineage | undefined): boolean {
  return history !== undefined && assigned?.supersedes.includes(history.lineage.generation) === true;
}

/**
 * Whether a task may use the data. Primary data may always be used. A replica or stale data may be used only if the
 * coordinator has assigned a generation that the history does not contain yet. So a coordinator that was restored from
 * an old backup cannot start a task on such data by mistake.
 */
export function mayUseData(history: DataHistory, assigned: Lineage | undefined): boolean {
  return history.role === "primary" || isNewGeneration(history, assigned);
}

/**
 * Returns how many of a volume's files must stay unchanged, so that a later copy or backup does not count as a loss of
 * data. Names and sizes are not enough: a program that reinitialises an emptied volume creates similar files.
 */
export function minUnchangedFilesOf(fileCount: number): number {
  return fileCount < MIN_FILES_FOR_DATA_LOSS_CHECK ? 0 : fileCount * MIN_UNCHANGED_FRACTION;
}
