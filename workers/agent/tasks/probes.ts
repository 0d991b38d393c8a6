// Runs one health probe: an HTTP request, gRPC request or TCP connection to the task's address, or a command in its
// container.

import type { IncomingHttpHeaders } from "node:http2";
import { unescape } from "node:querystring";
import { reasonOf } from "#core/base/errors.ts";
import { describeCommand } from "#core/base/program-name.ts";
import type { HealthSpec, ProbeKind, ProbeOf } from "#core/model/services/service-spec.ts";
import { type Clock, MAX_TIMEOUT_MS } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import { describeCommandFailure, MAX_OUTPUT_BYTES, runCommand } from "../engine/run-command.ts";
import type { ProbeTarget } from "../plan/base/types.ts";
import type { ProbeResult, ProbeRunner } from "./prober.ts";

/** Creates the runner that executes probes from this node. A result's `output` describes the failure. */
export function createProbeRunner(engine: ContainerEngine, clock: Clock): ProbeRunner {
  return {
    async probe(target) {
      const result = await runProbe({ engine, clock, target }).catch((error: unknown) => ({
        ok: false,
        output: `${describeProbe(target)}: ${reasonOf(error)}`,
      }));
      const { kind } = target.health.probe;
      if (result.ok || (kind !== "command" && kind !== "shell")) return result;
      // Commands run through Docker, so check whether Docker caused the failure.
      return engine.ping().then(
        () => result,
        () => ({ ...result, isSkipped: true }),
      );
    },
  };
}

type ProbeContext = { readonly target: ProbeTarget; readonly engine: ContainerEngine; readonly clock: Clock };

/** Runs one kind of probe, and describes it for failure messages. */
type Runner<Probe> = {
  readonly describe: (probe: Probe) => string;
  readonly run: (context: ProbeContext, probe: Probe) => Promise<ProbeResult>;
};

const RUNNERS = {
  http: {
    describe: ({ port, path }) => `GET :${port}${path.replace(/\?.*/s, "?…")}`,
    run: ({ target }, { port, path }) => probeHttp(target, port, path),
  },
  tcp: {
    describe: ({ port }) => `connect to port ${port}`,
    run: ({ target }, { port }) => probeTcp(target, port),
  },
  grpc: {
    describe: ({ port, service }) => `gRPC health check on port ${port}${service === "" ? "" : ` of ${service}`}`,
    run: ({ target }, { port, service }) => probeGrpc(target, port, service),
  },
  command: {
    describe: ({ argv }) => describeCommand(argv),
    run: (context, { argv }) => probeCommand(context, argv),
  },
  shell: {
    describe: ({ command }) => describeCommand([command]),
    run: (context, { command }) => probeCommand(context, ["/bin/sh", "-c", command]),
  },
} satisfies { readonly [Kind in Exclude<ProbeKind, "image" | "none">]: Runner<ProbeOf<Kind>> };

function runnerOf({ probe }: HealthSpec): Runner<HealthSpec["probe"]> | undefined {
  return (RUNNERS as Readonly<Record<string, unknown>>)[probe.kind] as Runner<HealthSpec["probe"]> | undefined;
}

function describeProbe({ health }: ProbeTarget): string {
  return runnerOf(health)?.describe(health.probe) ?? health.probe.kind;
}

async function runProbe(context: ProbeContext): Promise<ProbeResult> {
  const { health } = context.target;
  const runner = runnerOf(health);
  if (runner === undefined) throw new Error("this agent does not know this kind of health check");
  return runner.run(context, health.probe);
}

function timeoutOf({ health }: ProbeTarget): number {
  return Math.min(health.timeoutMs, MAX_TIMEOUT_MS);
}

async function probeHttp(target: ProbeTarget, port: number, path: string): Promise<ProbeResult> {
  const timeoutMs = timeoutOf(target);
  // Without a slash after the port, the path could change the URL's port or host.
  const url = `http://${target.address}:${port}/${path.replace(/^\//, "")}`;
  const finished = new AbortController();
  try {
    const response = await fetch(url, {
      redirect: "manual",
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), finished.signal]),
      headers: { "user-agent": "davit-probe", "accept-encoding": "identity" },
      // A small compressed body can unpack to gigabytes.
      decompress: false,
      keepalive: false,
    });
    const ok = response.status >= 200 && response.status < 400;
    if (ok) return { ok, output: "" };
    const body = await readStartOfBody(response);
    return {
      ok,
      output: `${describeProbe(target)}: ${response.status} ${response.statusText}${body === "" ? "" : `: ${body}`}`,
    };
  } catch (error) {
    if (error instanceof Error && error.name === "TimeoutError")
      throw new Error(`no answer within ${timeoutMs / 1_000} s`, { cause: error });
    throw error;
  } finally {
    // Closes the connection, even if the task still sends.
    finished.abort();
  }
}

/** Stops reading at MAX_OUTPUT_BYTES, because a task could send an endless body and fill the agent's memory. */
async function readStartOfBody({ body }: Response): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of body ?? []) {
    bytes = Buffer.concat([bytes, chunk.subarray(0, MAX_OUTPUT_BYTES - bytes.length)]);
    if (bytes.length === MAX_OUTPUT_BYTES) break;
  }
  return bytes.toString().trim();
}

async function probeTcp(target: ProbeTarget, port: number): Promise<ProbeResult> {
  const timeoutMs = timeoutOf(target);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const timer = setTimeout(() => reject(new Error(`no connection within ${timeoutMs / 1_000} s`)), timeoutMs);
  const connecting = Bun.connect({
    hostname: target.address,
    port,
    socket: { open: () => resolve(), data: () => {}, connectError: (_, error) => reject(error) },
  });
  connecting.catch((error: unknown) => reject(error instanceof Error ? error : new Error(String(error))));
  try {
    await promise;
    return { ok: true, output: "" };
  } finally {
    clearTimeout(timer);
    connecting.then(
      (socket) => socket.end(),
      () => {},
    );
  }
}

/** The values of `HealthCheckResponse.status`, by number. A response without a status means UNKNOWN. */
const GRPC_STATES = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
/** The protobuf tags of field 1: a string in the request, and an enum in the response. */
const [REQUEST_TAG, RESPONSE_TAG] = [0x0a, 0x08];

/**
 * Calls `grpc.health.v1.Health/Check` without TLS. Each message has a five-byte prefix: a compression flag and the
 * length.
 */
async function probeGrpc(target: ProbeTarget, port: number, service: string): Promise<ProbeResult> {
  // Loaded only here, because the module takes over a megabyte of memory and few nodes need it.
  const { connect } = await import("node:http2");
  const timeoutMs = timeoutOf(target);
  const name = Buffer.from(service);
  // The length is a protobuf varint. Lengths of 128 or more need a second byte.
  const length = name.length < 128 ? [name.length] : [(name.length & 127) | 128, name.length >> 7];
  const field = name.length === 0 ? name : Buffer.from([REQUEST_TAG, ...length, ...name]);
  const { promise, resolve, reject } = Promise.withResolvers<ProbeResult>();
  const timer = setTimeout(() => reject(new Error(`no answer within ${timeoutMs / 1_000} s`)), timeoutMs);
  const session = connect(`http://${target.address}:${port}`);
  session.on("error", reject);
  try {
    const call = session.request({
      ":method": "POST",
      ":path": "/grpc.health.v1.Health/Check",
      "content-type": "application/grpc",
      te: "trailers",
    });
    let responseBody = Buffer.alloc(0);
    let problem = "the response is not gRPC";
    const readStatus = (headers: IncomingHttpHeaders): void => {
      const { "grpc-status": status, "grpc-message": message } = headers;
      if (typeof status !== "string") return;
      problem = status === "0" ? "" : `gRPC status ${status}: ${typeof message === "string" ? unescape(message) : ""}`;
    };
    call.on("response", readStatus);
    call.on("trailers", readStatus);
    call.on("data", (chunk: Buffer) => {
      responseBody = Buffer.concat([responseBody, chunk]).subarray(0, MAX_OUTPUT_BYTES);
    });
    call.on("error", reject);
    call.on("end", () => {
      const state = responseBody[5] === RESPONSE_TAG ? (responseBody[6] ?? 0) : 0;
      const ok = problem === "" && state === GRPC_STATES.indexOf("SERVING");
      const description = problem === "" ? (GRPC_STATES[state] ?? `state ${state}`) : problem;
      resolve({ ok, output: ok ? "" : `${describeProbe(target)}: ${description}` });
    });
    call.end(Buffer.concat([Buffer.from([0, 0, 0, field.length >> 8, field.length & 255]), field]));
    return await promise;
  } finally {
    clearTimeout(timer);
    session.destroy();
  }
}

async function probeCommand({ engine, clock, target }: ProbeContext, argv: readonly string[]): Promise<ProbeResult> {
  const timeoutMs = timeoutOf(target);
  const result = await runCommand(engine, clock, target.containerId, { argv }, timeoutMs);
  return result.exitCode === 0
    ? { ok: true, output: "" }
    : { ok: false, output: describeCommandFailure(describeProbe(target), result, timeoutMs) };
}
