// Collects the changes of an adoption, which reconciles the state from a backup with the tasks that the nodes run. Each
// change is applied to a working copy immediately, so later decisions see the change. Pure.

import type { IdSource } from "../base/ids.ts";
import type { Change } from "../model/records.ts";
import { applyChange, copyState, type MutableState, type State } from "../model/world.ts";

export type AdoptionContext = {
  readonly nowMs: number;
  readonly newId: IdSource;
  readonly hash: (text: string) => string;
};

export class AdoptionBuilder {
  /** The state with all changes so far applied. */
  readonly state: MutableState;
  readonly context: AdoptionContext;
  readonly changes: Change[] = [];
  /** Messages that explain the changes to the user. */
  readonly notes: string[] = [];

  constructor(backup: State, context: AdoptionContext) {
    this.state = copyState(backup);
    this.context = context;
  }

  apply(...changes: readonly Change[]): void {
    for (const change of changes) {
      applyChange(this.state, change);
      this.changes.push(change);
    }
  }

  addNote(text: string): void {
    this.notes.push(text);
  }
}
