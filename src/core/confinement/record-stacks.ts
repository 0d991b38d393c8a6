// Finds the stack that a record belongs to, for every kind of record. A confined token sees and changes only the
// records of those stacks. This file also adds the stack to each event when the event is committed, because the event's
// subject may be deleted later. Pure.

import { isListKind } from "../model/lists.ts";
import type { Change, EventDraft, RecordKind, RecordKinds } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";
import { STACKS_OF_LISTS } from "./cluster-fields.ts";
import { withForeignNames } from "./foreign-names.ts";

/** Looks up the owners of related records in the first of `states` that has them. Undefined means no stack. */
type StacksOf<Item> = (record: Item, states: readonly State[]) => readonly (string | undefined)[];

const ofItself: StacksOf<{ readonly stack?: string }> = ({ stack }) => [stack];

function stackOf(kind: "service" | "volume", id: string, states: readonly State[]): string | undefined {
  return states.map((state) => state[kind].get(id)).find((record) => record !== undefined)?.stack;
}

const ofService: StacksOf<{ readonly id: string }> = ({ id }, states) => [stackOf("service", id, states)];
const ofVolume: StacksOf<{ readonly id: string }> = ({ id }, states) => [stackOf("volume", id, states)];

/** A removed service keeps its versions until its last task has ended. */
const ofTask: StacksOf<RecordKinds["task"] | undefined> = (task, states) => {
  const key = task === undefined ? "" : versionKey(task.serviceId, task.specVersion);
  const version = states.map((state) => state.serviceVersion.get(key)).find((record) => record !== undefined);
  return [version?.spec.stack ?? stackOf("service", task?.serviceId ?? "", states)];
};

/**
 * "none": the record belongs to no stack, so a confined token cannot change it. "shared": it belongs to no stack, but
 * the commands of stacks keep it up to date, and no request chooses its contents for another stack.
 */
export const STACKS_OF_RECORD: { readonly [Kind in RecordKind]: StacksOf<RecordKinds[Kind]> | "none" | "shared" } = {
  service: ofItself,
  serviceVersion: ({ spec }) => [spec.stack],
  rollout: ofService,
  deployment: ofItself,
  job: ofService,
  run: ({ serviceId }, states) => [stackOf("service", serviceId, states)],
  task: ofTask,
  taskStatus: ({ id }, states) => ofTask(states[0]?.task.get(id), states),
  volume: ofItself,
  volumePin: ofVolume,
  volumeBackup: ofVolume,
  volumeReplica: ofVolume,
  volumeTransfer: ({ volumeIds }, states) => volumeIds.map((id) => stackOf("volume", id, states)),
  volumeDeletion: ofItself,
  network: ofItself,
  secret: ofItself,
  image: ofItself,
  // cluster-fields.ts has a verdict for each field and each list.
  cluster: "shared",
  ...STACKS_OF_LISTS,
  // The keys of these two are digests of their contents.
  configFile: "shared",
  secretValue: "shared",
  quarantinedAddress: "shared",
  node: "none",
  nodeStatus: "none",
  removedNode: "none",
  userToken: "none",
  registryLogin: "none",
  issuerKey: "none",
  certificate: "none",
  acmeAccount: "none",
  authority: "none",
  clusterKey: "none",
};

/**
 * Sets `stack` on each event whose subject belongs to a stack, and records the names of other stacks' objects in it.
 * `state` is the state before the changes.
 */
export function withStacks(
  state: State,
  changes: readonly Change[],
  events: readonly EventDraft[],
): readonly EventDraft[] {
  const written = new Map(
    changes.flatMap((change) =>
      change.op === "put" && !isListKind(change.kind) ? [[change.record.id, change.record]] : [],
    ),
  );
  const stackOfRecord = (id: string): string | undefined => {
    const record =
      [state.service, state.volume, state.secret, state.network, state.image, state.task, written]
        .map((records) => records.get(id))
        .find((found) => found !== undefined) ?? {};
    if ("serviceId" in record) return ofTask(record as RecordKinds["task"], [state])[0];
    return "stack" in record && !("role" in record) ? (record.stack as string | undefined) : undefined;
  };
  const withStack = events.map((event) => {
    const { kind, id } = event.subject;
    const stack = kind === "stack" ? id : stackOfRecord(kind === "problem" ? String(event.data?.["subjectId"]) : id);
    return stack === undefined ? event : { ...event, stack };
  });
  return withForeignNames(state, withStack);
}
