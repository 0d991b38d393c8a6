// Sends requests to the coordinator's API over a Unix socket, TCP or a stream that the caller opens. All three use
// node:http, so responses and streams behave the same. Converts problem+json responses and connection failures to
// DavitErrors.

import { type ClientRequest, type IncomingMessage, request as httpRequest, type RequestOptions } from "node:http";
import { request as httpsRequest } from "node:https";
import type { Duplex } from "node:stream";
import type { Problem } from "../contract/problem.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { MAX_BODY_BYTES } from "../core/protocol/limits.ts";

/**
 * The address of the coordinator. `dial` opens a new stream to its API for each request, such as an SSH channel or a
 * pipe.
 */
export type ClientTarget =
  | { readonly kind: "socket"; readonly socketPath: string }
  | { readonly kind: "url"; readonly url: string; readonly token: string }
  | {
      readonly kind: "dial";
      readonly dial: () => Promise<Duplex>;
      readonly target: string;
      readonly token?: string;
    };

export type ClientOptions = {
  /**
   * Timeout for the response headers (default: 10 s). After them, a stream stays open as long as the server keeps it
   * alive.
   */
  readonly connectTimeoutMs?: number;
  /** Appears in the server's log and audit trail, for example "davit/1.2.3". */
  readonly userAgent?: string;
};

const CONNECT_TIMEOUT_MS = 10_000;
/** Size limit for a buffered response. A list of thousands of tasks is a few MiB. */
const MAX_ANSWER_BYTES = 64 * 1024 * 1024;
/** Size limit for a download, which is held in memory to be checked before it is written. */
const MAX_DOWNLOAD_BYTES = 1024 * 1024 * 1024;

export type Call = {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  readonly path: string;
  readonly body?: unknown;
  /** An archive of any size, streamed instead of `body`. */
  readonly archive?: AsyncIterable<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the timeout for the response headers. */
  readonly timeoutMs?: number;
};

export type Transport = {
  /** Returns the parsed JSON response, or undefined for status 204. Rejects with DavitError. */
  json(call: Call): Promise<unknown>;
  /** Returns the whole response body. Rejects with DavitError. */
  bytes(call: Call): Promise<Uint8Array>;
  /** Returns the response body as a stream. Rejects with DavitError unless the status is 2xx. */
  stream(call: Call): Promise<IncomingMessage>;
  /** Upgrades the connection. Returns the socket and any bytes that arrived together with the headers. */
  upgrade(call: Call): Promise<{ readonly socket: Duplex; readonly head: Uint8Array }>;
};

export function createTransport(target: ClientTarget, options: ClientOptions): Transport {
  const timeoutMs = options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS;
  const send = async (call: Call): Promise<Answer> => {
    checkNames(call.path);
    const payload = payloadOf(call);
    const dialled = target.kind === "dial" ? await dial(target, timeoutMs) : undefined;
    return await exchange({ target, options, call, payload, timeoutMs: call.timeoutMs ?? timeoutMs, dialled });
  };
  const response = async (call: Call): Promise<IncomingMessage> => {
    const answer = await send(call);
    if (answer.kind === "upgraded") {
      answer.socket.destroy();
      throw new DavitError("internal", "the coordinator answered with an upgrade that was not asked for");
    }
    const { statusCode = 0 } = answer.message;
    if (statusCode >= 200 && statusCode < 300) return answer.message;
    throw errorOf(statusCode, await readText(answer.message));
  };
  return {
    json: async (call) => {
      const message = await response(call);
      const text = await readText(message);
      return message.statusCode === 204 || text === "" ? undefined : (JSON.parse(text) as unknown);
    },
    bytes: async (call) => await readBytes(await response(call), MAX_DOWNLOAD_BYTES),
    stream: response,
    upgrade: async (call) => {
      const answer = await send(call);
      if (answer.kind === "upgraded") return answer;
      throw errorOf(answer.message.statusCode ?? 0, await readText(answer.message));
    },
  };
}

type Answer =
  | { readonly kind: "response"; readonly message: IncomingMessage }
  | { readonly kind: "upgraded"; readonly socket: Duplex; readonly head: Uint8Array };

type Exchange = {
  readonly target: ClientTarget;
  readonly options: ClientOptions;
  readonly call: Call;
  readonly payload: Buffer | undefined;
  readonly timeoutMs: number;
  readonly dialled: Duplex | undefined;
};

/** Rejects path segments that are empty, "." or "..", because the server would resolve them to a different path. */
function checkNames(path: string): void {
  const [, , noun = "", ...names] = (path.split("?")[0] ?? "").split("/");
  const name = names.find((one) => one === "" || one === "." || one === "..");
  if (name !== undefined) throw new DavitError("not_found", `'${name}' is not a name of one of the ${noun}`);
}

/** Serialises the body and checks its size here: a server that stops reading in mid-request cannot return its error. */
function payloadOf(call: Call): Buffer | undefined {
  if (call.body === undefined) return undefined;
  const payload = Buffer.from(JSON.stringify(call.body));
  if (payload.length <= MAX_BODY_BYTES) return payload;
  throw new DavitError(
    "too_large",
    `the request is too large: its body is larger than ${MAX_BODY_BYTES / 1_048_576} MiB`,
  );
}

function exchange({ target, options, call, payload, timeoutMs, dialled }: Exchange): Promise<Answer> {
  return new Promise<Answer>((resolve, reject) => {
    const sent = open(
      target,
      { method: call.method, path: call.path, headers: headersOf(target, options, call, payload) },
      dialled,
    );
    let isDone = false;
    const fail = (error: DavitError): void => {
      if (isDone) return;
      isDone = true;
      clearTimeout(timer);
      sent.destroy();
      dialled?.destroy();
      reject(error);
    };
    const late = (): void => fail(unreachable(target, `no answer within ${timeoutMs / 1_000} s`, "timeout"));
    // no timeout for archives: an upload may take hours
    const timer = call.archive === undefined ? setTimeout(late, timeoutMs) : undefined;
    const succeed = (answer: Answer): void => {
      isDone = true;
      clearTimeout(timer);
      resolve(answer);
    };
    call.signal?.addEventListener("abort", () => sent.destroy(), { once: true });
    sent.on("response", (message) => {
      // later connection errors are reported to the reader of the body
      message.on("close", () => dialled?.destroy());
      succeed({ kind: "response", message });
    });
    sent.on("upgrade", (_message, socket, head) => succeed({ kind: "upgraded", socket, head }));
    sent.on("error", (error) =>
      fail(
        call.signal?.aborted === true
          ? new DavitError("unavailable", "stopped by the caller")
          : unreachable(target, reasonOf(error), "unavailable"),
      ),
    );
    if (call.archive === undefined) return void sent.end(payload);
    sendArchive(sent, call.archive, () => isDone).catch((error: unknown) =>
      fail(
        error instanceof DavitError
          ? error
          : new DavitError("invalid_input", `cannot read the archive: ${reasonOf(error)}`, { cause: error }),
      ),
    );
  });
}

/** Streams the archive. Stops early if the response has already arrived, because that response contains the error. */
async function sendArchive(
  sent: ClientRequest,
  archive: AsyncIterable<Uint8Array>,
  isAnswered: () => boolean,
): Promise<void> {
  for await (const piece of archive) {
    if (isAnswered()) return;
    if (!sent.write(piece)) await drained(sent);
  }
  sent.end();
}

function drained(sent: ClientRequest): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      for (const event of ["drain", "close", "response"]) sent.off(event, done);
      resolve();
    };
    for (const event of ["drain", "close", "response"]) sent.on(event, done);
  });
}

/**
 * Starts a request on a new connection. A reused connection could have just been closed by the server, which would fail
 * the request.
 */
function open(target: ClientTarget, options: RequestOptions, dialled: Duplex | undefined): ClientRequest {
  switch (target.kind) {
    case "socket":
      return httpRequest({ ...options, agent: false, socketPath: target.socketPath });
    case "url": {
      const base = new URL(target.url);
      const path = `${base.pathname.replace(/\/$/, "")}${options.path ?? ""}`;
      const send = base.protocol === "https:" ? httpsRequest : httpRequest;
      return send({
        ...options,
        agent: false,
        path,
        hostname: base.hostname.replace(/^\[|\]$/g, ""),
        port: base.port === "" ? undefined : Number(base.port),
      });
    }
    case "dial":
      // each request has its own stream, so there is no keep-alive
      return httpRequest({ ...options, createConnection: () => dialled });
  }
}

async function dial(target: ClientTarget & { readonly kind: "dial" }, timeoutMs: number): Promise<Duplex> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  let isLate = false;
  const late = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => {
      isLate = true;
      reject(unreachable(target, `no connection within ${timeoutMs / 1_000} s`, "timeout"));
    }, timeoutMs);
  });
  const dialled = target.dial();
  // close a stream that opens after the timeout
  dialled.then((stream) => (isLate ? stream.destroy() : undefined)).catch(() => undefined);
  try {
    return await Promise.race([dialled, late]);
  } catch (error) {
    if (error instanceof DavitError) throw error;
    throw unreachable(target, reasonOf(error), "unavailable");
  } finally {
    clearTimeout(timer);
  }
}

function headersOf(
  target: ClientTarget,
  options: ClientOptions,
  call: Call,
  payload: Buffer | undefined,
): Record<string, string> {
  const headers: Record<string, string> = {
    accept: "application/json",
    "user-agent": options.userAgent ?? "davit",
    ...call.headers,
  };
  headers["host"] = target.kind === "url" ? new URL(target.url).host : "localhost";
  const token = target.kind === "socket" ? undefined : target.token;
  if (token !== undefined) headers["authorization"] = `Bearer ${token}`;
  if (payload !== undefined) {
    headers["content-type"] = "application/json";
    headers["content-length"] = String(payload.length);
  }
  if (call.archive !== undefined) headers["content-type"] = "application/x-tar";
  if (headers["upgrade"] === undefined) headers["connection"] = "close";
  return headers;
}

/** Returns the coordinator's address for error messages. */
function placeOf(target: ClientTarget): string {
  switch (target.kind) {
    case "socket":
      return target.socketPath;
    case "url":
      return target.url;
    case "dial":
      return target.target;
  }
}

function unreachable(target: ClientTarget, reason: string, code: "unavailable" | "timeout"): DavitError {
  const [, why = reason, wayOut] = REASONS.find(([text]) => reason.includes(text)) ?? [];
  const usual =
    target.kind === "url"
      ? "check the address, and that the coordinator runs there (davit up --listen)"
      : "start the coordinator: davit up, or systemctl start davit where it is a service; if it runs on another machine, set DAVIT_HOST";
  return new DavitError(code, `the coordinator does not answer at ${placeOf(target)}: ${why}`, {
    wayOut: wayOut ?? usual,
  });
}

/** Known system errors: the text to match, a plain explanation, and an optional specific hint. */
const REASONS: readonly (readonly [said: string, meaning: string, wayOut?: string])[] = [
  ["ENOENT", "there is no socket"],
  ["ECONNREFUSED", "connection refused"],
  ["ENOTFOUND", "there is no host of this name"],
  [
    "WRONG_VERSION_NUMBER",
    "the server there does not use TLS",
    "write http:// instead of https://, or correct the port",
  ],
];

function errorOf(status: number, body: string): DavitError {
  try {
    const problem = JSON.parse(body) as Partial<Problem>;
    if (typeof problem.code === "string" && typeof problem.detail === "string") return problemError(problem as Problem);
  } catch {
    // the response is not from davit, but from a proxy or another server on that port
  }
  return new DavitError("unavailable", `the answer is not from davit (status ${status}): ${body.slice(0, 200)}`, {
    wayOut: "check the address: another program answers there",
  });
}

/** Converts a problem document back to the DavitError that the server threw. */
export function problemError(problem: Problem): DavitError {
  return new DavitError(problem.code, problem.detail, {
    kind: problem.kind,
    ...(problem.wayOut === undefined ? {} : { wayOut: problem.wayOut }),
    ...(problem.errors === undefined ? {} : { details: problem.errors }),
  });
}

async function readText(message: IncomingMessage): Promise<string> {
  return (await readBytes(message, MAX_ANSWER_BYTES)).toString("utf8");
}

async function readBytes(message: IncomingMessage, maxBytes: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of message) {
      chunks.push(chunk as Buffer);
      size += (chunk as Buffer).length;
      if (size > maxBytes) throw new DavitError("too_large", `the answer is larger than ${maxBytes / 1_048_576} MiB`);
    }
  } catch (error) {
    if (error instanceof DavitError) throw error;
    throw new DavitError("unavailable", `lost the connection to the coordinator: ${reasonOf(error)}`, {
      cause: error,
    });
  }
  return Buffer.concat(chunks);
}
