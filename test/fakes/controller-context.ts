// Creates the context for a controller under test. Commits are applied to the state immediately, unless the test makes
// them fail.

import type { CommitListener } from "#coordinator/base/commit-queue.ts";
import type { ControllerContext } from "#coordinator/controllers/controller.ts";
import type { EventDraft } from "#core/model/records.ts";
import { applyChanges } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import { silentLog } from "./silent-log.ts";
import { WorldModel } from "./world-model.ts";

export type TestContext = ControllerContext & {
  /** The events of all commits so far. */
  readonly events: readonly EventDraft[];
  /** While `error` is set, every commit with a change rejects with it. */
  readonly disk: { error: Error | undefined };
  /** Wakes the controllers after the test has changed the model directly. */
  readonly notify: () => void;
};

export function controllerContext(clock: Clock, model = new WorldModel()): TestContext {
  const onChange = new Set<() => void>();
  const onCommit = new Set<CommitListener>();
  const events: EventDraft[] = [];
  const disk: TestContext["disk"] = { error: undefined };
  let revision = 1;
  const notify = (): void => {
    revision++;
    onChange.forEach((listener) => listener());
  };
  const subscribe =
    <Listener>(listeners: Set<Listener>) =>
    (listener: Listener) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    };
  const queue: ControllerContext["queue"] = {
    state: model.state,
    get revision() {
      return revision;
    },
    onCommit: subscribe(onCommit),
    commit: async (build) => {
      const draft = build(model.state);
      if (draft.changes.length > 0) {
        if (disk.error !== undefined) throw disk.error;
        applyChanges(model.state, draft.changes);
        for (const listener of onCommit) listener(draft.changes, 1, []);
        notify();
      }
      events.push(...(draft.events ?? []));
      return { result: draft.result, revision: 1, events: [] };
    },
  };
  const worldOf: ControllerContext["worldOf"] = (state) => ({ ...model.world(), state });
  return { queue, clock, log: silentLog, worldOf, onChange: subscribe(onChange), events, disk, notify };
}
