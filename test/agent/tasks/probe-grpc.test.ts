// Tests the standard gRPC health check against a real gRPC server on the loopback address.

import { type AddressInfo, createServer } from "node:net";
import { Server, ServerCredentials, type ServerUnaryCall, type sendUnaryData, status } from "@grpc/grpc-js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FakeEngine } from "#test/fakes/fake-engine.ts";
import { createProbeRunner } from "#workers/agent/tasks/probes.ts";
import { taskId } from "../agent-world.ts";

const LONG_NAME = "shop.".repeat(40);
/** The `ServingStatus` of each service: 1 is SERVING, 2 is NOT_SERVING. */
const STATES = new Map([
  ["", 1],
  ["shop.Orders", 1],
  ["shop.Stock", 2],
  [LONG_NAME, 1],
]);

const server = new Server();
let port = 0;

beforeAll(async () => {
  const same = (bytes: Buffer): Buffer => bytes;
  const check = {
    path: "/grpc.health.v1.Health/Check",
    requestStream: false,
    responseStream: false,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
  server.addService(
    { check },
    {
      check: ({ request }: ServerUnaryCall<Buffer, Buffer>, answer: sendUnaryData<Buffer>) => {
        const start = request.length > 129 ? 3 : 2;
        const state = STATES.get(request.subarray(start).toString());
        if (state === undefined) answer({ code: status.NOT_FOUND, details: "unknown service" });
        else answer(null, Buffer.from([0x08, state]));
      },
    },
  );
  port = await new Promise((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
});

afterAll(() => server.forceShutdown());

function probe(service: string, at = port, timeoutMs = 10_000) {
  const health = {
    probe: { kind: "grpc" as const, port: at, service },
    intervalMs: 1_000,
    timeoutMs,
    retries: 1,
    startPeriodMs: 0,
    startIntervalMs: 1_000,
  };
  const runner = createProbeRunner(new FakeEngine(new FakeClock(), []), new FakeClock());
  return runner.probe({ containerId: "c1", taskId: taskId(1), address: "127.0.0.1", health });
}

test.each(["", "shop.Orders", LONG_NAME])(
  "a gRPC health check passes for a server that serves '%s'",
  async (service) => {
    expect(await probe(service)).toEqual({ ok: true, output: "" });
  },
);

test("a gRPC health check fails with the server's answer if the service is not serving or is unknown", async () => {
  const of = (service: string): string => `gRPC health check on port ${port} of ${service}`;
  expect(await probe("shop.Stock")).toEqual({ ok: false, output: `${of("shop.Stock")}: NOT_SERVING` });
  expect(await probe("shop.Nobody")).toEqual({
    ok: false,
    output: `${of("shop.Nobody")}: gRPC status 5: unknown service`,
  });
});

test("a gRPC health check fails against a port that speaks another protocol, stays silent or is closed", async () => {
  const talking = createServer((socket) => void socket.on("error", () => undefined).end("220 mail.example\r\n"));
  const silent = createServer((socket) => void socket.on("error", () => undefined));
  for (const other of [talking, silent]) {
    await new Promise((resolve) => void other.listen(0, "127.0.0.1", () => resolve(undefined)));
    const { ok, output } = await probe("", (other.address() as AddressInfo).port, 300);
    expect(ok).toBe(false);
    expect(output).toContain("gRPC health check on port");
    other.close();
  }
  expect((await probe("", 1, 300)).ok).toBe(false);
});
