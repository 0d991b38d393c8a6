// Adds notification channels to the sample cluster. Their receivers listen on loopback until the test ends.

import { onTestFinished } from "vitest";
import type { Serving } from "#test/api/serving.ts";

type Receiver = { readonly url: string; readonly paths: string[]; status: number };

/** Starts a server that records the path of each request, and responds with `status`. */
export function startReceiver(status = 200): Receiver {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: (request): Response => {
      receiver.paths.push(new URL(request.url).pathname);
      return new Response("", { status: receiver.status });
    },
  });
  onTestFinished(() => server.stop(true));
  const receiver: Receiver = { url: server.url.origin, paths: [], status };
  return receiver;
}

/** Adds the working channel "ops" and the failing channel "on-call", and sends a test message to each. */
export async function addChannels({ client }: Serving): Promise<void> {
  for (const [name, status] of Object.entries({ ops: 200, "on-call": 403 })) {
    const address = `${startReceiver(status).url}/${name}`;
    await client("POST /v1/notification-channels", { body: { kind: "ntfy", name, address } });
    await client("POST /v1/notification-channels/{name}/test", { name });
  }
}
