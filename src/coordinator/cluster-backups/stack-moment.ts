// Holds data on several nodes at one moment. No node pauses before all are ready, and none resumes before all have
// paused. A node whose files do not change skips both steps: the check after its files are read covers that moment.

import type { Node } from "#core/model/records.ts";
import type { MomentOutcome, MomentStep } from "#core/protocol/moment-calls.ts";
import type { HoldMoment } from "../volumes/clients/shared-moments.ts";
import type { ClusterBackupClient, MomentSession } from "./client.ts";

export type MomentPlace = { readonly holder: Node; readonly source: string };
type Message = MomentStep | MomentOutcome;

/** The `volumes` of a request are keys of `places`. */
export function holdOnNodes(
  client: Pick<ClusterBackupClient, "openMoment">,
  places: ReadonlyMap<string, MomentPlace>,
  { newId, signal }: { readonly newId: () => string; readonly signal: AbortSignal },
): HoldMoment {
  return async ({ volumes, ...request }, use) => {
    const sharedId = newId();
    const byNode = Map.groupBy(
      volumes.flatMap((key) => places.get(key) ?? []),
      ({ holder }) => holder,
    );
    const sessions = [...byNode].map(([node, held]) =>
      client.openMoment(node, { ...request, volumes: held.map(({ source }) => source), sharedId }, signal),
    );
    try {
      return await use(await passSteps(sessions));
    } finally {
      await Promise.all(sessions.map((session) => session.close()));
    }
  };
}

async function passSteps(sessions: readonly MomentSession[]): Promise<MomentOutcome> {
  let messages = await Promise.all(sessions.map((session) => session.next()));
  for (const step of ["ready", "paused"] as const) {
    if (messages.some(({ kind }) => kind === "changed" || kind === "impossible")) break;
    const earlier = messages;
    messages = await Promise.all(
      sessions.map(async (session, index): Promise<Message> => {
        const message = earlier[index];
        if (message !== undefined && message.kind !== step) return message;
        session.proceed();
        return await session.next();
      }),
    );
  }
  return combine(messages.filter((message): message is MomentOutcome => "startedAtMs" in message));
}

function combine(outcomes: readonly MomentOutcome[]): MomentOutcome {
  const { impossible, changed, held } = Object.groupBy(outcomes, ({ kind }) => kind);
  const [worst] = impossible ?? changed ?? held ?? [];
  if (worst === undefined) throw new Error("no node has answered for the moment");
  const pausesMs = outcomes.flatMap(({ pauseMs }) => pauseMs ?? []);
  return {
    ...worst,
    startedAtMs: Math.min(...outcomes.map(({ startedAtMs }) => startedAtMs)),
    ...(outcomes.some(({ hasCopies }) => hasCopies) && { hasCopies: true }),
    pauseMs: pausesMs.length === 0 ? undefined : Math.max(...pausesMs),
  };
}
