// Lets a saved context follow the coordinators to other hosts. A command asks for their hosts beside its own first
// request, so that this costs no round trip, and the context changes after the command. A failure fails no command.

import type { DavitClient } from "#client/types.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { reasonOf } from "#core/base/errors.ts";
import { type CliContext, delay, printInfo } from "../../base/context.ts";

/** How long a finished command waits for that answer. The next command asks again. */
const ANSWER_WAIT_MS = 1_200;

/** Runs a command, and then updates the context that it has used. */
export async function followingCoordinators(
  context: CliContext,
  run: (context: CliContext) => Promise<void>,
): Promise<void> {
  let pair: Promise<StandbyView | undefined> | undefined;
  const client = async (): Promise<DavitClient> => {
    const connected = await context.client();
    pair ??= readPair(context, connected);
    return connected;
  };
  await run({ ...context, client });
  if (pair === undefined || followedName(context) === undefined) return;
  const answered = new AbortController();
  const view = await Promise.race([pair, delay(context, ANSWER_WAIT_MS, answered.signal)]);
  answered.abort();
  if (view) await follow(context, view, false);
}

/** For a command that has changed the standby. */
export async function followCoordinatorsNow(context: CliContext): Promise<void> {
  const view = await readPair(context, await context.client());
  if (view !== undefined) await follow(context, view, true);
}

/** The cluster knows only the SSH addresses of its hosts. */
function followedName({ cluster }: CliContext): string | undefined {
  const { name, host = "" } = cluster.currentIfSelected ?? {};
  return host.split(",").every((url) => url.trim().startsWith("ssh://")) ? name : undefined;
}

async function readPair(context: CliContext, client: DavitClient): Promise<StandbyView | undefined> {
  return followedName(context) === undefined ? undefined : await client("GET /v1/standby").catch(() => undefined);
}

async function follow(context: CliContext, { hosts }: StandbyView, retries: boolean): Promise<void> {
  const name = followedName(context);
  if (name === undefined || hosts === undefined) return;
  const { updateContext } = await import("./update-context.ts");
  await updateContext(context, name, hosts, retries).catch((error: unknown) =>
    printInfo(context, `warning: cannot update the coordinators' addresses in the context ${name}: ${reasonOf(error)}`),
  );
}
