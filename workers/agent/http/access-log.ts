// Streams one service's entries from the access log of this node's ingress. They are sent as JSON lines, in the same
// format as a task's log.

import type { ServerResponse } from "node:http";
import { DavitError } from "#core/base/errors.ts";
import type { AgentLine, QueryReader } from "#core/protocol/agent-api.ts";
import { readAccessLog } from "../network/ingress/access-log.ts";
import { writeWithBackpressure } from "../volumes/base/program.ts";
import { startJsonLines } from "./logs.ts";

const DEFAULT_TAIL = 1_000;
/** Maximum number of past lines. It limits memory use, because the lines are buffered until the oldest is found. */
const MAX_TAIL = 100_000;

/** Streams until the end of the log or, with `follow`, until the client disconnects. Throws `invalid_input`. */
export async function sendAccessLog(query: QueryReader<"accessLog">, response: ServerResponse): Promise<void> {
  const service = query.get("service") ?? "";
  const since = query.get("since");
  const sinceMs = since === null ? undefined : Date.parse(since);
  const tail = Number(query.get("tail") ?? (since === null ? DEFAULT_TAIL : MAX_TAIL));
  if (service === "" || !Number.isInteger(tail) || tail < 0 || Number.isNaN(sinceMs))
    throw new DavitError(
      "invalid_input",
      "cannot read the access log: the parameter 'service', 'tail' or 'since' is not valid",
    );
  const signal = startJsonLines(response);
  const filter = {
    service,
    tail: Math.min(tail, MAX_TAIL),
    follow: query.get("follow") === "1",
    ...(sinceMs === undefined ? {} : { sinceMs }),
  };
  await readAccessLog(
    filter,
    (line) =>
      writeWithBackpressure(
        response,
        `${JSON.stringify({ ...line, stream: "stdout", attempt: 0 } satisfies AgentLine<"accessLog">)}\n`,
      ),
    signal,
  );
  response.end();
}
