// Starts an HTTP server on loopback that records its requests, in place of the service behind a notification channel.
// It stops when the test ends.

import { onTestFinished } from "vitest";

type ReceivedRequest = {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
};

export type Receiver = {
  readonly url: string;
  readonly requests: readonly ReceivedRequest[];
  respond: (request: ReceivedRequest) => Response;
  readonly stop: () => Promise<void>;
};

export function startReceiver(): Receiver {
  const requests: ReceivedRequest[] = [];
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: async (request) => {
      const { pathname, search } = new URL(request.url);
      const headers = Object.fromEntries(request.headers);
      const received = { method: request.method, path: pathname + search, headers, body: await request.text() };
      requests.push(received);
      return receiver.respond(received);
    },
  });
  const receiver: Receiver = {
    url: `http://127.0.0.1:${server.port}`,
    requests,
    respond: () => new Response("ok"),
    stop: () => server.stop(true),
  };
  onTestFinished(receiver.stop);
  return receiver;
}
