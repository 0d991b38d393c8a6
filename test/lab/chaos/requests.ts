// Sends HTTP requests to the services of a chaos run, each on a new connection and without a retry.

import type { Attempts } from "./attempts.ts";
import { ATTEMPT_INTERVAL_MS } from "./report.ts";

const TIMEOUT_MS = 2_000;
const VISIT_TIMEOUT_MS = 950;
/** Waking includes the start of a container, and may include a takeover. */
const WAKE_TIMEOUT_MS = 15_000;
/** The service that sleeps gets requests for 5 s, then none for 30 s. */
const BURST = { requests: 15, period: 105 } as const;

export type HttpService = {
  readonly name: string;
  readonly port: number;
  readonly host?: string;
  readonly sleeps?: true;
};

const SITE: HttpService = { name: "start-first", port: 80, host: "web.test" };

export const HTTP_SERVICES: readonly HttpService[] = [
  SITE,
  { name: "stop-first", port: 8_003 },
  { name: "blue-green", port: 8_004 },
  { name: "global", port: 8_001 },
  { name: "function", port: 80, host: "function.test" },
  { name: "sleeper", port: 8_002, sleeps: true },
];

/** Throws unless the service answers with success at this address of a host. */
export async function request(
  { port, host, sleeps }: HttpService,
  address: string,
  timeoutMs = sleeps ? WAKE_TIMEOUT_MS : TIMEOUT_MS,
): Promise<void> {
  const response = await fetch(`http://${address}:${port}/`, {
    headers: { connection: "close", ...(host !== undefined && { host }) },
    signal: AbortSignal.timeout(timeoutMs),
    keepalive: false,
  });
  await response.arrayBuffer();
  if (!response.ok) throw new Error(`status ${response.status}`);
}

/** Asks for web.test through the ingress. It gives up before TCP sends a lost first packet again, after a second. */
export function visit(address: string): Promise<void> {
  return request(SITE, address, VISIT_TIMEOUT_MS);
}

/** Starts a client that knows only the floating address, and nothing about the faults. */
export function startVisitor(attempts: Attempts, address: string): void {
  attempts.repeat(ATTEMPT_INTERVAL_MS, () => attempts.start("floating address", address, () => visit(address)));
}

/** `addressFor` returns the address of a host for the request with this number. */
export function startRequests(attempts: Attempts, addressFor: (count: number) => string): void {
  for (const service of HTTP_SERVICES)
    attempts.repeat(ATTEMPT_INTERVAL_MS, (count) => {
      if (service.sleeps && count % BURST.period >= BURST.requests) return;
      const address = addressFor(count);
      attempts.start(service.name, address, () => request(service, address));
    });
}
