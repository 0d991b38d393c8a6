// Sends requests to the coordinator's API over a Unix socket, TCP or a stream that the caller opens. All three use
// node:http, so responses and streams behave the same. Every failure is reported as a DavitError.

import { type ClientRequest, type IncomingMessage, request as httpRequest, type RequestOptions } from "node:http";
import { request as httpsRequest } from "node:https";
import type { Duplex } from "node:stream";
import { PERSON_HEADER } from "#contract/base/constants.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { MAX_BODY_BYTES } from "#core/protocol/limits.ts";
import { type DialOptions, type DialTarget, dialWithin } from "./dial.ts";
import { errorFromResponse, NoAnswerError, NotReachedError, UNKNOWN_OUTCOME_HINT } from "./response-errors.ts";

/**
 * The address of the coordinator. `dial` opens a new stream to its API for each request, such as an SSH channel or a
 * pipe.
 */
export type ClientTarget =
  | {
      readonly kind: "socket";
      readonly socketPath: string;
      /** The hint if nothing answers, where the caller knows how this coordinator is started. */
      readonly startHint?: string;
    }
  | { readonly kind: "url"; readonly url: string; readonly token: string }
  | DialTarget;

export type ClientOptions = {
  /**
   * Timeout for the response headers (default: 10 s). After the headers have arrived, a stream stays open as long as
   * the server keeps it alive.
   */
  readonly headersTimeoutMs?: number;
  /** Appears in the server's log and audit trail, for example "davit/1.2.3". */
  readonly userAgent?: string;
  /** Who uses the client, such as "ann@laptop". It is not sent with a token, which has its own name. */
  readonly person?: string | undefined;
  /** Called with a message for the user when a request waits for a login, a primary coordinator or a node. */
  readonly onWait?: ((message: string) => void) | undefined;
  /** How long a request waits for a node before `onWait` is called (default: 5 s). */
  readonly nodeNoticeAfterMs?: number;
};

const DEFAULT_HEADERS_TIMEOUT_MS = 10_000;
/**
 * The default for requests that wait for one node, such as all streams into containers. The coordinator gives an edge
 * node up to 100 s, because it may have to log in over a slow link first.
 */
export const NODE_TIMEOUT_MS = 110_000;
const DEFAULT_NODE_NOTICE_AFTER_MS = 5_000;
/** Size limit for a buffered response. A list of thousands of tasks is a few MiB. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
/** Size limit for a download, which is held in memory to be checked before it is written. */
const MAX_DOWNLOAD_BYTES = 1024 * 1024 * 1024;

export type ApiRequest = {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  readonly path: string;
  readonly body?: unknown;
  /** An archive of any size, streamed instead of `body`. */
  readonly archive?: AsyncIterable<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** Overrides the timeout for the response headers. */
  readonly timeoutMs?: number;
  /** The coordinator answers only after a node has. The request then waits longer, and says so. */
  readonly waitsForNode?: true;
};

export type Transport = {
  /** Returns the parsed JSON response, or undefined for status 204. Rejects with DavitError. */
  json(call: ApiRequest): Promise<unknown>;
  /** Returns the whole response body. Rejects with DavitError. */
  bytes(call: ApiRequest): Promise<Uint8Array>;
  /** Returns the response body as a stream. Rejects with DavitError unless the status is 2xx. */
  stream(call: ApiRequest): Promise<IncomingMessage>;
  /** Upgrades the connection. Returns the socket and any bytes that arrived together with the headers. */
  upgrade(call: ApiRequest): Promise<{ readonly socket: Duplex; readonly head: Uint8Array }>;
};

export function createTransport(target: ClientTarget, options: ClientOptions): Transport {
  const timeoutMs = options.headersTimeoutMs ?? DEFAULT_HEADERS_TIMEOUT_MS;
  let hasNamedLogin = false;
  const prepare = async (call: ApiRequest): Promise<PreparedRequest> => {
    checkPathSegments(call.path);
    const payload = payloadOf(call);
    const onSlowLogin = (): void => {
      // A request is aborted when another address has answered, and then nobody waits for this one.
      if (hasNamedLogin || call.signal?.aborted === true) return;
      hasNamedLogin = true;
      options.onWait?.(`waiting for the SSH login at ${addressOf(target)} …`);
    };
    const dialledStream = target.kind === "dial" ? await dial(target, { timeoutMs, onSlowLogin }) : undefined;
    return { target, options, call, payload, dialledStream };
  };
  const send = async (request: PreparedRequest): Promise<RawResponse> => {
    const { call } = request;
    if (call.waitsForNode === true) return await sendNodeRequest(request);
    return await sendRequest({ ...request, timeoutMs: call.timeoutMs ?? timeoutMs });
  };
  const fetchResponse = async (request: PreparedRequest): Promise<IncomingMessage> => {
    const result = await send(request);
    if (result.kind === "upgraded") {
      result.socket.destroy();
      throw new DavitError("internal", "the coordinator sent an unexpected protocol upgrade");
    }
    const { statusCode = 0 } = result.message;
    if (statusCode >= 200 && statusCode < 300) return result.message;
    throw errorFromResponse(statusCode, await readText(result.message));
  };
  return {
    json: async (call) => {
      const response = fetchResponse(await prepare(call));
      return await response.then(readJson).catch((error: unknown) => Promise.reject(withUnknownOutcome(call, error)));
    },
    bytes: async (call) => await readBytes(await fetchResponse(await prepare(call)), MAX_DOWNLOAD_BYTES),
    stream: async (call) => await fetchResponse(await prepare(call)),
    upgrade: async (call) => {
      const result = await send(await prepare({ ...call, waitsForNode: true }));
      if (result.kind === "upgraded") return result;
      throw errorFromResponse(result.message.statusCode ?? 0, await readText(result.message));
    },
  };
}

/** If a change was sent and got no answer, the coordinator may have made it all the same. */
function withUnknownOutcome({ method, path, archive }: ApiRequest, error: unknown): unknown {
  const isChange = method !== "GET" && archive === undefined && !/[?&]dryRun=1(&|$)/.test(path);
  if (!isChange || !(error instanceof NoAnswerError) || error instanceof NotReachedError) return error;
  return new NoAnswerError(error.code, error.message, { hint: UNKNOWN_OUTCOME_HINT, cause: error });
}

async function sendNodeRequest(request: PreparedRequest): Promise<RawResponse> {
  const { headersTimeoutMs: timeoutMs = NODE_TIMEOUT_MS, nodeNoticeAfterMs, onWait } = request.options;
  const notice = `waiting up to ${timeoutMs / 1_000} s for the node to answer; its link may be slow or down (see \`davit node ls\`) …`;
  const timer = setTimeout(() => onWait?.(notice), nodeNoticeAfterMs ?? DEFAULT_NODE_NOTICE_AFTER_MS);
  try {
    return await sendRequest({ ...request, timeoutMs });
  } finally {
    clearTimeout(timer);
  }
}

type RawResponse =
  | { readonly kind: "response"; readonly message: IncomingMessage }
  | { readonly kind: "upgraded"; readonly socket: Duplex; readonly head: Uint8Array };

type RequestContext = {
  readonly target: ClientTarget;
  readonly options: ClientOptions;
  readonly call: ApiRequest;
  readonly payload: Buffer | undefined;
  readonly timeoutMs: number;
  readonly dialledStream: Duplex | undefined;
};

type PreparedRequest = Omit<RequestContext, "timeoutMs">;

/** Rejects path segments that are empty, "." or "..", because the server would resolve them to a different path. */
function checkPathSegments(path: string): void {
  const [, , resource = "", ...names] = (path.split("?")[0] ?? "").split("/");
  const name = names.find((segment) => segment === "" || segment === "." || segment === "..");
  if (name !== undefined) throw new DavitError("not_found", `'${name}' is not a valid name for ${resource}`);
}

/**
 * Serialises the body and checks its size before sending. The server would stop reading in the middle of an oversized
 * request, and could then not return its error.
 */
function payloadOf(call: ApiRequest): Buffer | undefined {
  if (call.body === undefined) return undefined;
  const payload = Buffer.from(JSON.stringify(call.body));
  if (payload.length <= MAX_BODY_BYTES) return payload;
  throw new DavitError(
    "too_large",
    `the request is too large: its body is larger than ${MAX_BODY_BYTES / 1_048_576} MiB`,
  );
}

function sendRequest({
  target,
  options,
  call,
  payload,
  timeoutMs,
  dialledStream,
}: RequestContext): Promise<RawResponse> {
  return new Promise<RawResponse>((resolve, reject) => {
    const request = openRequest(
      target,
      { method: call.method, path: call.path, headers: headersOf(target, options, call, payload) },
      dialledStream,
    );
    let isDone = false;
    const fail = (error: DavitError): void => {
      if (isDone) return;
      isDone = true;
      clearTimeout(timer);
      request.destroy();
      dialledStream?.destroy();
      reject(error);
    };
    const onTimeout = (): void => fail(unreachableError(target, `no answer within ${timeoutMs / 1_000} s`, "timeout"));
    // no timeout for archives: an upload may take hours
    const timer = call.archive === undefined ? setTimeout(onTimeout, timeoutMs) : undefined;
    const succeed = (result: RawResponse): void => {
      isDone = true;
      clearTimeout(timer);
      resolve(result);
    };
    call.signal?.addEventListener("abort", () => request.destroy(), { once: true });
    request.on("response", (message) => {
      // later connection errors are reported to the reader of the body
      message.on("close", () => {
        if (call.archive !== undefined) request.destroy();
        dialledStream?.destroy();
      });
      succeed({ kind: "response", message });
    });
    request.on("upgrade", (_message, socket, head) => succeed({ kind: "upgraded", socket, head }));
    request.on("error", (error) =>
      fail(
        call.signal?.aborted === true
          ? new DavitError("unavailable", "stopped by the caller")
          : unreachableError(target, reasonOf(error), "unavailable"),
      ),
    );
    if (call.archive === undefined) return void request.end(payload);
    sendArchive(request, call.archive, () => isDone).catch((error: unknown) =>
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
  request: ClientRequest,
  archive: AsyncIterable<Uint8Array>,
  hasResponse: () => boolean,
): Promise<void> {
  for await (const chunk of archive) {
    if (hasResponse()) return;
    if (!request.write(chunk)) await waitForDrain(request);
  }
  request.end();
}

function waitForDrain(request: ClientRequest): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      for (const event of ["drain", "close", "response"]) request.off(event, done);
      resolve();
    };
    for (const event of ["drain", "close", "response"]) request.on(event, done);
  });
}

/**
 * Starts a request on a new connection. A reused connection could have just been closed by the server, which would fail
 * the request.
 */
function openRequest(target: ClientTarget, options: RequestOptions, dialledStream: Duplex | undefined): ClientRequest {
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
      return httpRequest({ ...options, createConnection: () => dialledStream });
  }
}

async function dial(target: DialTarget, options: DialOptions): Promise<Duplex> {
  const stream = await dialWithin(target, options).catch((error: unknown) => {
    throw error instanceof DavitError ? error : unreachableError(target, reasonOf(error), "unavailable");
  });
  if (stream !== undefined) return stream;
  throw unreachableError(target, `no connection within ${options.timeoutMs / 1_000} s`, "timeout");
}

function headersOf(
  target: ClientTarget,
  options: ClientOptions,
  call: ApiRequest,
  payload: Buffer | undefined,
): Record<string, string> {
  const headers: Record<string, string> = {
    accept: "application/json",
    "user-agent": options.userAgent ?? "davit",
    ...call.headers,
  };
  headers["host"] = target.kind === "url" ? new URL(target.url).host : "localhost";
  const token = target.kind === "socket" ? undefined : target.token;
  if (token === undefined && options.person !== undefined) headers[PERSON_HEADER] = encodeURI(options.person);
  if (token !== undefined) headers["authorization"] = `Bearer ${token}`;
  if (payload !== undefined) {
    headers["content-type"] = "application/json";
    headers["content-length"] = String(payload.length);
  }
  if (call.archive !== undefined) headers["content-type"] = "application/x-tar";
  // With "close", the server would end the connection right after it has refused an upload. The client's next write
  // would then fail before the client has read the reason.
  if (headers["upgrade"] === undefined) headers["connection"] = call.archive === undefined ? "close" : "keep-alive";
  return headers;
}

/** Returns the coordinator's address for error messages. */
function addressOf(target: ClientTarget): string {
  switch (target.kind) {
    case "socket":
      return target.socketPath;
    case "url":
      return target.url;
    case "dial":
      return target.displayAddress;
  }
}

function unreachableError(target: ClientTarget, reason: string, code: "unavailable" | "timeout"): DavitError {
  const [known, explanation = reason, hint] = KNOWN_ERRORS.find(([text]) => reason.includes(text)) ?? [];
  const defaultHint =
    target.kind === "url"
      ? "check the address, and that the coordinator runs there (`davit up --listen`)"
      : addressOf(target).startsWith("ssh+token://")
        ? "try again, and ask an admin whether the coordinator runs, and whether `davit relay` needs --to"
        : "start the coordinator: `sudo systemctl start davit` if it is installed as a service, or else `davit up`; if it runs on another machine, set DAVIT_HOST. To set up a cluster: `davit init USER@HOST`";
  const ErrorClass = known === undefined ? NoAnswerError : NotReachedError;
  return new ErrorClass(code, `the coordinator does not answer at ${addressOf(target)}: ${explanation}`, {
    hint: hint ?? (target.kind === "socket" ? target.startHint : undefined) ?? defaultHint,
  });
}

/** Errors that come before a request is delivered: the text to match, a plain explanation, and an optional hint. */
const KNOWN_ERRORS: readonly (readonly [errorText: string, explanation: string, hint?: string])[] = [
  [
    "davit relay ended with code 127",
    "`davit relay` was not found there",
    "ask an admin to put davit into the PATH of that SSH user",
  ],
  [
    "this SSH key lacks command=",
    'this SSH key lacks command="davit relay"',
    `ask an admin for a key with restrict,command="davit relay" in authorized_keys. With root's ordinary key, use ssh://`,
  ],
  ["ENOENT", "there is no socket"],
  ["ECONNREFUSED", "connection refused"],
  ["ENOTFOUND", "there is no host of this name"],
  [
    "WRONG_VERSION_NUMBER",
    "the server there does not use TLS",
    "write http:// instead of https://, or correct the port",
  ],
];

async function readJson(message: IncomingMessage): Promise<unknown> {
  const text = await readText(message);
  return message.statusCode === 204 || text === "" ? undefined : (JSON.parse(text) as unknown);
}

async function readText(message: IncomingMessage): Promise<string> {
  return (await readBytes(message, MAX_RESPONSE_BYTES)).toString("utf8");
}

async function readBytes(message: IncomingMessage, maxBytes: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of message) {
      chunks.push(chunk as Buffer);
      size += (chunk as Buffer).length;
      if (size > maxBytes) throw new DavitError("too_large", `the response is larger than ${maxBytes / 1_048_576} MiB`);
    }
  } catch (error) {
    if (error instanceof DavitError) throw error;
    throw new NoAnswerError("unavailable", `lost the connection to the coordinator: ${reasonOf(error)}`, {
      cause: error,
    });
  }
  return Buffer.concat(chunks);
}
