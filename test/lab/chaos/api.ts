// Calls the API of a coordinator in a chaos run, with a time limit, because its host may hang.

import type { PairCluster } from "../harness/pair-cluster.ts";

/** A write waits up to 2 s for a standby that has died. */
const TIMEOUT_MS = 4_000;

/** Returns the parsed answer. Throws unless it is a success. */
export async function callApi(
  { urlOf, token }: PairCluster,
  host: string,
  method: string,
  path: string,
  body?: unknown,
): Promise<unknown> {
  const response = await fetch(`${urlOf(host)}/v1/${path}`, {
    method,
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    ...(body !== undefined && { body: JSON.stringify(body) }),
    signal: AbortSignal.timeout(TIMEOUT_MS),
    keepalive: false,
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} /v1/${path} on ${host}: ${response.status} ${text}`);
  return text === "" ? undefined : JSON.parse(text);
}
