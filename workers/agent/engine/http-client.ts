// An HTTP client for Docker's Unix socket. It negotiates the API version, sends and parses JSON, and throws failures as
// EngineError. It does not retry.

import { reasonOf } from "#core/base/errors.ts";
import { EngineError, type EngineErrorKind } from "#ports/container-engine.ts";

/** The newest API version that this client was written for, and the oldest that it supports (Docker 20.10). */
const NEWEST_API = [1, 53] as const;
const OLDEST_API = [1, 41] as const;
/** The timeout for quick calls. Docker responds to them within milliseconds unless it is stuck. */
export const CALL_TIMEOUT_MS = 30_000;
/** Timeout for a ping. It is short so that a node can report a hung engine within 10 s. */
export const PING_TIMEOUT_MS = 4_000;

export type EngineCall = {
  readonly method?: "GET" | "POST" | "DELETE";
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: unknown;
  /** A tar archive to stream instead of `body`. */
  readonly archive?: AsyncIterable<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  /** 0 disables the timeout. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** Describes the call in error messages: "create container web.1". */
  readonly description: string;
  /** Classifies an error response, for calls that have their own error messages. */
  readonly classifyError?: (status: number, message: string) => EngineErrorKind;
};

export class EngineHttp {
  readonly socketPath: string;
  #version: string | undefined;

  constructor(socketPath: string) {
    this.socketPath = socketPath;
  }

  /** Pings Docker and selects the newest API version that both sides support. */
  async negotiateApiVersion(): Promise<void> {
    const call = { description: "reach the container engine", timeoutMs: PING_TIMEOUT_MS };
    const response = await this.#fetch("/_ping", call);
    await wrapErrors(call, response.arrayBuffer());
    if (!response.ok)
      throw new EngineError("unreachable", `reach the container engine: it responded with status ${response.status}`);
    this.#version = negotiatedVersion(response.headers.get("api-version") ?? "1.41");
  }

  /** Returns the negotiated API version, such as "1.41". */
  async version(): Promise<string> {
    if (this.#version === undefined) await this.negotiateApiVersion();
    return this.#version ?? "";
  }

  /** Returns the versioned request path, such as "/v1.41/containers/json?all=1". */
  async path(path: string, query: Readonly<Record<string, string>> = {}): Promise<string> {
    const search = new URLSearchParams(query).toString();
    return `/v${await this.version()}${path}${search === "" ? "" : `?${search}`}`;
  }

  /** Sends a request and returns the response, or throws on an error status. Read the body with `bodyOf`. */
  async open(path: string, call: EngineCall): Promise<Response> {
    const response = await this.#fetch(await this.path(path, call.query), call);
    if (response.status < 400) return response;
    const text = await wrapErrors(call, response.text());
    const message = parseErrorMessage(text.slice(0, 4096));
    throw new EngineError(
      (call.classifyError ?? classifyError)(response.status, message),
      `${call.description}: ${message.trim()}`,
    );
  }

  /** Returns the parsed JSON response, or undefined if the body is empty. */
  async json(path: string, call: EngineCall): Promise<unknown> {
    const response = await this.open(path, call);
    const text = await wrapErrors(call, response.text());
    return text === "" ? undefined : (JSON.parse(text) as unknown);
  }

  async #fetch(path: string, call: EngineCall): Promise<Response> {
    const signal = withTimeoutSignal(call.signal, timeoutOf(call));
    const init = {
      unix: this.socketPath,
      method: call.method ?? "GET",
      headers: { ...(call.body === undefined ? {} : { "content-type": "application/json" }), ...call.headers },
      ...(call.body === undefined ? {} : { body: JSON.stringify(call.body) }),
      ...(call.archive === undefined ? {} : { body: call.archive }),
      ...(signal === undefined ? {} : { signal }),
      // Bun's default timeout of five minutes would abort a slow stop or an event stream.
      timeout: false,
    } as RequestInit;
    return await wrapErrors(call, fetch(`http://engine${path}`, init));
  }
}

/**
 * Streams a response body. If the stream breaks, throws an EngineError that names the call. If the caller aborted it,
 * rethrows the caller's reason.
 */
export async function* bodyOf(response: Response, call: EngineCall): AsyncGenerator<Uint8Array> {
  try {
    yield* response.body ?? [];
  } catch (cause) {
    if (call.signal?.aborted === true) throw cause;
    throw new EngineError(
      "unreachable",
      `${call.description}: the container engine's response was truncated (${reasonOf(cause)})`,
      { cause },
    );
  }
}

function timeoutOf({ timeoutMs = CALL_TIMEOUT_MS }: EngineCall): number {
  return timeoutMs;
}

/** Awaits a response or its body, and converts a failure into an EngineError that names the call. */
async function wrapErrors<Result>(call: EngineCall, pending: Promise<Result>): Promise<Result> {
  try {
    return await pending;
  } catch (cause) {
    if (cause instanceof Error && cause.name === "TimeoutError") {
      throw new EngineError(
        "timeout",
        `${call.description}: the container engine did not answer within ${timeoutOf(call) / 1_000} s`,
        { cause },
      );
    }
    // Bun's text for a refused connection asks about a typo in the URL, which misleads here.
    const reason = reasonOf(cause).replace(/: Was there a typo.*/, "");
    throw new EngineError("unreachable", `${call.description}: the container engine does not answer (${reason})`, {
      cause,
    });
  }
}

function withTimeoutSignal(signal: AbortSignal | undefined, timeoutMs: number): AbortSignal | undefined {
  if (timeoutMs === 0) return signal;
  const timeoutSignal = AbortSignal.timeout(timeoutMs);
  return signal === undefined ? timeoutSignal : AbortSignal.any([signal, timeoutSignal]);
}

/** Returns the newest API version that both Docker and this client support. Throws if Docker is too old. */
export function negotiatedVersion(engineVersion: string): string {
  const [major = 0, minor = 0] = engineVersion.split(".").map(Number);
  if (major < OLDEST_API[0] || (major === OLDEST_API[0] && minor < OLDEST_API[1])) {
    throw new EngineError(
      "invalid",
      `cannot use the container engine: its API ${engineVersion} is older than ${OLDEST_API.join(".")} (Docker 20.10)`,
    );
  }
  return major > NEWEST_API[0] || minor > NEWEST_API[1] ? NEWEST_API.join(".") : `${major}.${minor}`;
}

function parseErrorMessage(text: string): string {
  try {
    const message = (JSON.parse(text) as { message?: unknown }).message;
    return typeof message === "string" ? message : text;
  } catch {
    return text;
  }
}

/** Patterns that classify the error messages of Docker 20.10 to 29. The first match wins. */
const ERROR_PATTERNS: readonly { readonly kind: EngineErrorKind; readonly status?: number; readonly text: RegExp }[] = [
  { kind: "image_not_found", text: /no such image/i },
  {
    kind: "port_taken",
    text: /port is already allocated|bind: address already in use|failed to bind host port|listen (tcp|udp)/i,
  },
  { kind: "name_taken", text: /container name .* is already in use/i },
  { kind: "not_found", status: 404, text: /(?:)/ },
  { kind: "conflict", status: 409, text: /(?:)/ },
  { kind: "invalid", status: 400, text: /(?:)/ },
];

/** Classifies an error response from Docker. */
export function classifyError(status: number, message: string): EngineErrorKind {
  for (const rule of ERROR_PATTERNS) {
    if ((rule.status === undefined || rule.status === status) && rule.text.test(message)) return rule.kind;
  }
  return "failed";
}
