// Holds a state with changes that are not committed yet, so that the next decision can build on them. It copies only
// the kinds of records that change, because a large cluster has tens of thousands of tasks and statuses. Pure.

import type { Change } from "./records.ts";
import { applyChange, type MutableState, type State } from "./world.ts";

/** The draft shares all other kinds with its base, so do not use it after the base has changed. */
export class DraftState {
  readonly #base: State;
  #state: State;

  constructor(base: State) {
    this.#base = base;
    this.#state = base;
  }

  /** The base itself until the first change. Read it again after each change. */
  get state(): State {
    return this.#state;
  }

  apply(changes: readonly Change[]): void {
    for (const change of changes) {
      const { kind } = change;
      if (this.#state[kind] === this.#base[kind])
        this.#state = { ...this.#state, [kind]: new Map<string, unknown>(this.#base[kind]) };
      applyChange(this.#state as MutableState, change);
    }
  }
}

/** Returns the state with these changes. Like a draft, it is valid only until `base` changes. */
export function stateAfter(base: State, changes: readonly Change[]): State {
  const draft = new DraftState(base);
  draft.apply(changes);
  return draft.state;
}
