// Tests that the engine's event stream always ends with an error, over a real socket. Otherwise the agent could wait
// forever on a dead stream and start nothing, although the engine is running.

import { afterEach, beforeEach, expect, test } from "vitest";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { type SocketEngine, startSocketEngine } from "./socket-engine.ts";

let stop: AbortController;
/** Closes the stream from the engine's side. */
let hangUp: () => void;
let server: SocketEngine;
let engine: DockerEngine;

beforeEach(async () => {
  stop = new AbortController();
  server = await startSocketEngine(
    () =>
      new Response(
        new ReadableStream({
          start: (controller) => {
            hangUp = () => controller.close();
            controller.enqueue(new TextEncoder().encode(`${JSON.stringify({ Action: "die", Actor: { ID: "c1" } })}\n`));
          },
        }),
      ),
  );
  engine = new DockerEngine(server.socketPath);
});

afterEach(() => server.stop());

/** Follows the events, calls `next` on the first one and resolves to the error that ends the stream. */
async function followUntil(next: () => void): Promise<unknown> {
  return engine
    .events(
      "davit.cluster=c",
      stop.signal,
      () => {},
      () => next(),
    )
    .catch((error: unknown) => error);
}

test("subscribing to Docker events fails if the abort signal has already fired", async () => {
  stop.abort(new Error("an operation found the engine gone"));
  expect(await followUntil(() => {})).toMatchObject({ kind: "unreachable" });
});

test("a subscription to Docker events ends with the abort reason when its signal is aborted", async () => {
  expect(await followUntil(() => stop.abort(new Error("an operation found the engine gone")))).toMatchObject({
    message: "an operation found the engine gone",
  });
});

test("a subscription to Docker events ends with an error when Docker closes the stream", async () => {
  expect(await followUntil(() => hangUp())).toMatchObject({ kind: "unreachable" });
});
