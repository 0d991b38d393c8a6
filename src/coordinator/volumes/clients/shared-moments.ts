// Lets backups read their volumes at one moment, and tries again with more copies if a file has changed meanwhile.
// Backups that start together and belong to one service wait for each other, so that one pause serves them all.

import { MAX_PAUSES, type MomentResult } from "#core/backups/moments.ts";
import type { MomentFailure, MomentOutcome, MomentRequest } from "#core/protocol/moment-calls.ts";

/** The node holds the moment until `use` has ended. */
export type HoldMoment = <Result>(
  request: MomentRequest,
  use: (outcome: MomentOutcome) => Promise<Result>,
) => Promise<Result>;

export type MomentReader = {
  readonly volume: string;
  /** If there is no moment for all, those with the same group still try to share one. */
  readonly group?: string;
  readonly hold: HoldMoment;
  /** Makes a snapshot of the moment. Returns what has changed if the snapshot does not show that moment. */
  readonly read: (momentId: string) => Promise<string | undefined>;
};

/** Unless the result has a `liveReason`, the last call of `read` has seen one moment. */
export type ReadAtOneMoment = (reader: MomentReader) => Promise<MomentResult>;

type Member = MomentReader & PromiseWithResolvers<MomentResult>;
type Group = { readonly awaited: Set<symbol>; readonly members: Member[] };

export class SharedMoments {
  readonly #groups = new Map<string, Group>();

  /** Runs one backup. The others of its group wait until it is ready to read, or has ended. */
  async during<Result>(name: string, backUp: (read: ReadAtOneMoment) => Promise<Result>): Promise<Result> {
    const group = this.#groups.get(name) ?? { awaited: new Set(), members: [] };
    const self = Symbol(name);
    this.#groups.set(name, group);
    group.awaited.add(self);
    const endWait = (): void => {
      if (!group.awaited.delete(self) || group.awaited.size > 0) return;
      this.#groups.delete(name);
      void serve(group.members, []);
    };
    return await backUp((reader) => {
      const member = { ...reader, ...Promise.withResolvers<MomentResult>() };
      group.members.push(member);
      endWait();
      return member.promise;
    }).finally(endWait);
  }
}

/** Settles each member. If the group cannot get a moment, its parts try apart, so that one volume does not spoil the rest. */
async function serve(
  members: readonly Member[],
  earlierPausesMs: readonly number[],
  apartFrom: readonly string[] = [],
): Promise<void> {
  const [active, pausesMs] = [new Set(members), [...earlierPausesMs]];
  const [outcome] = await Promise.allSettled([readUntilUnchanged(active, pausesMs)]);
  const volumes = [...active].map(({ volume }) => volume);
  const hasFailed = outcome.status === "rejected" || outcome.value !== undefined;
  if (hasFailed && members.length > 1) {
    const groups = [...Map.groupBy(active, ({ group, volume }) => group ?? volume).values()];
    for (const part of groups.length > 1 ? groups : [...active].map((member) => [member]))
      await serve(part, pausesMs, [
        ...apartFrom,
        ...volumes.filter((volume) => !part.some((member) => member.volume === volume)),
      ]);
    return;
  }
  for (const member of active) {
    if (outcome.status === "rejected") member.reject(outcome.reason);
    else member.resolve({ liveReason: outcome.value?.reason, pausesMs, volumes, apartFrom });
  }
}

/** Adds each pause to `pausesMs`. */
async function readUntilUnchanged(active: Set<Member>, pausesMs: number[]): Promise<MomentFailure | undefined> {
  let earlier: MomentRequest["earlier"];
  for (;;) {
    const [first] = active;
    if (first === undefined) return undefined;
    const request = { volumes: [...active].map(({ volume }) => volume), earlier };
    const [{ startedAtMs, hasCopies, pauseMs }, failure] = await first.hold(
      request,
      async (outcome) => [outcome, outcome.kind === "held" ? await readAll(active, outcome.id) : outcome] as const,
    );
    if (pauseMs !== undefined) pausesMs.push(pauseMs);
    earlier = earlier
      ? { ...earlier, pauses: earlier.pauses + 1 }
      : { sinceMs: startedAtMs, pauses: hasCopies ? 1 : 0 };
    if (failure?.kind !== "changed" || earlier.pauses >= MAX_PAUSES) return failure;
  }
}

/** A member whose backup fails leaves the group. */
async function readAll(active: Set<Member>, momentId: string): Promise<MomentFailure | undefined> {
  const changes = await Promise.all(
    [...active].map((member) =>
      member.read(momentId).catch((error: unknown) => {
        active.delete(member);
        member.reject(error);
        return undefined;
      }),
    ),
  );
  const reason = changes.find((change) => change !== undefined);
  return reason === undefined ? undefined : { kind: "changed", reason };
}
