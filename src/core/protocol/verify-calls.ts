// Defines what an agent needs for the trial restore of a backup besides the snapshot, and what it answers. Data only.

import type { TrialService } from "../model/volumes/verification.ts";

export type VerifyOptions = {
  /**
   * The services that have started in an earlier trial. They get more time. Without this field nothing is started.
   */
  readonly startedBefore?: readonly string[];
};

/** `skipped` says nothing about the backup. `failed` means that the program has ended or has not become ready. */
export type StartOutcome =
  | { readonly kind: "started" }
  | { readonly kind: "skipped"; readonly reason: string }
  | { readonly kind: "failed"; readonly reason: string; readonly lastOutput: string };

export type TrialStart = TrialService & StartOutcome;

export type VerifyResult = {
  readonly files: number;
  readonly bytes: number;
  /** One for each service with a task that writes to the volume.  */
  readonly starts?: readonly TrialStart[];
};
