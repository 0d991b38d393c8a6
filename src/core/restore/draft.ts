// Collects the changes that reconcile the state from a backup with the tasks that the nodes run. Each change is applied
// to a working copy immediately, so later decisions see it. Pure.

import type { IdSource } from "../model/ids.ts";
import type { Change } from "../model/records.ts";
import { applyChange, copyState, type MutableState, type State } from "../model/world.ts";

export type AdoptionContext = {
  readonly nowMs: number;
  readonly newId: IdSource;
  readonly hash: (text: string) => string;
};

export class AdoptionDraft {
  /** The state with all changes so far applied. */
  readonly state: MutableState;
  readonly context: AdoptionContext;
  readonly changes: Change[] = [];
  /** Messages that explain the changes to the user. */
  readonly notes: string[] = [];

  constructor(before: State, context: AdoptionContext) {
    this.state = copyState(before);
    this.context = context;
  }

  change(...changes: readonly Change[]): void {
    for (const change of changes) {
      applyChange(this.state, change);
      this.changes.push(change);
    }
  }

  note(text: string): void {
    this.notes.push(text);
  }
}
