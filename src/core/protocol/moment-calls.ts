// Defines the request to an agent to hold volumes as they are at one moment, while their programs go on. Data only.

/** The longest pause of a volume's containers, for a backup, an export or a second copy. */
export const MAX_PAUSE_MS = 10_000;
/** With the time to resume the containers. A longer pause is not davit's own, or has failed to end. */
export const MAX_EXPECTED_PAUSE_MS = MAX_PAUSE_MS + 5_000;

/** What the earlier attempts of a backup have done. `sinceMs` is the start of the first, by the node's clock. */
export type EarlierAttempts = { readonly sinceMs: number; readonly pauses: number };

export type MomentRequest = {
  readonly volumes: readonly string[];
  /** With it, the containers are paused even if no file changes just now, and more files are copied. */
  readonly earlier?: EarlierAttempts | undefined;
  /**
   * Set if other nodes share the moment, which then gets this ID. The agent outputs each `MomentStep` that it reaches,
   * and goes on when it gets a byte of input.
   */
  readonly sharedId?: string;
  /** Set for an export, which cannot read a file twice. Recent writes then count as `earlier` attempts. Starts at 1. */
  readonly exportAttempt?: number;
  /** If false, nothing is paused or copied, so the moment lasts only until a file changes. */
  readonly mayPause?: boolean;
};

/** A node pauses when all are `ready`, and resumes when all have `paused`. So at one moment no program runs. */
export type MomentStep = { readonly kind: "ready" | "paused" };

/** After `changed`, another attempt may succeed. */
export type MomentFailure = { readonly kind: "changed" | "impossible"; readonly reason: string };

/** `pauseMs` is absent if no container was paused. */
export type MomentOutcome = ({ readonly kind: "held"; readonly id: string } | MomentFailure) & {
  readonly startedAtMs: number;
  readonly hasCopies?: true;
  readonly pauseMs?: number | undefined;
};

export type MomentOperations = {
  /** Outputs a `MomentOutcome` as JSON. Backups and exports can then read the moment by its ID, until the input ends. */
  holdMoment: { request: MomentRequest; result: null };
};
