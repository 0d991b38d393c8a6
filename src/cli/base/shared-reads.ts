// Lets the steps of a command share the answers to their reads. A command can then send all its reads at once, which
// takes one round trip, while each step still asks for what it needs.

import type { CallRoute, DavitClient } from "#client/types.ts";
import type { CliContext } from "./context.ts";

/** After a question or a build, the cluster is read again. */
const ANSWER_LIFETIME_MS = 3_000;

type Answer = { readonly value: Promise<unknown>; receivedAtMs: number };

/** The context's client shares answers until its first write. Code that polls must come after that write. */
export function withSharedReads(context: CliContext): CliContext {
  let sharing: Promise<DavitClient> | undefined;
  return {
    ...context,
    client: () => (sharing ??= context.client().then((client) => shareReads(client, context.nowMs))),
  };
}

function shareReads(client: DavitClient, nowMs: () => number): DavitClient {
  const answers = new Map<string, Answer>();
  let hasWritten = false;
  const call: CallRoute = (route, ...rest) => {
    hasWritten ||= !route.startsWith("GET ");
    if (hasWritten) return client(route, ...rest);
    const key = JSON.stringify([route, rest]);
    const known = answers.get(key);
    if (known !== undefined && nowMs() - known.receivedAtMs < ANSWER_LIFETIME_MS) return known.value as never;
    const answer = { value: client(route, ...rest), receivedAtMs: Infinity };
    const onReceived = (): void => void (answer.receivedAtMs = nowMs());
    answer.value.then(onReceived, onReceived);
    answers.set(key, answer);
    return answer.value;
  };
  return Object.assign(call, client);
}
