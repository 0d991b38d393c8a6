// Answers the dashboard's HTTP requests, both in `davit dashboard` and in the coordinator. It serves the static files,
// the login, and one WebSocket for each tab. The static files contain no cluster data; all other requests must come
// from the page's own origin, and need a login secret or a session.

import { DavitError, type ErrorCode } from "#core/base/errors.ts";
import { MAX_BODY_BYTES } from "#core/protocol/limits.ts";
import type { Assets } from "./assets.ts";
import type { Session } from "./logins.ts";
import type { PageMessage } from "./protocol.ts";
import { Tab } from "./tab.ts";
import type { Upstream } from "./upstream.ts";

const BASE_CSP = "default-src 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";
const SECURITY_HEADERS = {
  "content-security-policy": `${BASE_CSP}; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; frame-ancestors 'none'`,
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "referrer-policy": "same-origin",
  "cache-control": "no-store",
};
/**
 * The content security policy of the terminal's frame. It allows the inline styles that xterm.js needs, but forbids
 * network connections.
 */
const TERMINAL_CSP = `${BASE_CSP}; script-src 'self'; style-src 'self' 'unsafe-inline'; frame-ancestors 'self'`;
/** The maximum size of a request body. The only body that is ever sent is a login code or a token. */
const MAX_LOGIN_BYTES = 2_048;
const STATUS_BY_CODE: Partial<Record<ErrorCode, number>> = { unauthenticated: 401, too_many: 429 };
/** The WebSocket close code for a violated policy. */
const CLOSE_POLICY_VIOLATION = 1008;

/** Decides at which host names the dashboard answers, and who is logged in. */
export type AccessPolicy = {
  /** Returns the page's origin for a Host header, or undefined if the dashboard does not answer at that host. */
  readonly originOf: (host: string) => string | undefined;
  readonly cookieSettings: (port: number | undefined) => { readonly name: string; readonly attributes: string };
  /** Rejects with a DavitError, which the page shows. */
  readonly logIn: (secret: string, request: Request) => Promise<Session>;
  readonly logOut: (session: Session, request: Request) => Promise<void>;
  readonly isActive: (session: Session) => boolean;
  /** Returns the coordinator's API client with the session's rights, or undefined if the session is not active. */
  readonly upstreamOf: (session: Session) => Promise<Upstream | undefined>;
};

type Connection = { readonly session: Session; readonly upstream: Upstream; tab?: Tab };

export class DashboardHandler {
  readonly #accessPolicy: AccessPolicy;
  readonly #assets: Assets;
  readonly #sockets = new Set<Bun.ServerWebSocket<Connection>>();

  constructor(accessPolicy: AccessPolicy, assets: Assets) {
    this.#accessPolicy = accessPolicy;
    this.#assets = assets;
  }

  /** The options for Bun.serve, without the address. */
  get serveOptions() {
    return {
      development: false,
      maxRequestBodySize: MAX_LOGIN_BYTES,
      fetch: (request: Request, server: Bun.Server<Connection>) => this.#handle(request, server).catch(errorResponse),
      websocket: this.#socketHandler(),
    };
  }

  /** Closes the WebSockets of sessions that have ended, with their streams and shells. */
  closeEndedSessions(): void {
    for (const socket of this.#sockets) this.#closeIfEnded(socket);
  }

  async #handle(request: Request, server: Bun.Server<Connection>): Promise<Response | undefined> {
    const header = (headerName: string): string => request.headers.get(headerName) ?? "";
    const accessPolicy = this.#accessPolicy;
    const origin = accessPolicy.originOf(header("host"));
    if (origin === undefined) return textResponse(403, "the dashboard does not answer at this host name");
    const { pathname } = new URL(request.url);
    if (!pathname.startsWith("/session/"))
      return serveAsset(this.#assets, pathname, header("accept-encoding").includes("gzip"));
    if (header("origin") !== origin) return textResponse(403, "the request comes from another site");
    const isSocket = pathname === "/session/socket";
    if (!isSocket && request.method !== "POST") return textResponse(405, "use POST", { allow: "POST" });
    const { name, attributes } = accessPolicy.cookieSettings(server.port);
    if (pathname === "/session/login") {
      const { cookie, key } = await accessPolicy.logIn((await request.text()).trim(), request);
      return textResponse(200, key, { "set-cookie": `${name}=${cookie}; ${attributes}; HttpOnly; SameSite=Strict` });
    }
    const session = {
      cookie: new Bun.CookieMap(header("cookie")).get(name) ?? "",
      key: header(isSocket ? "sec-websocket-protocol" : "davit-key"),
    };
    if (!accessPolicy.isActive(session)) return textResponse(401, "not logged in");
    if (pathname === "/session/logout") {
      await accessPolicy.logOut(session, request);
      this.closeEndedSessions();
      return textResponse(200, "logged out", { "set-cookie": `${name}=; ${attributes}; Max-Age=0` });
    }
    // Browsers do not reveal why a WebSocket was refused, so the page can also check its session with a plain request.
    if (!isSocket) return textResponse(200, "logged in");
    const upstream = await accessPolicy.upstreamOf(session);
    if (upstream === undefined) return textResponse(401, "not logged in");
    return server.upgrade(request, { data: { session, upstream } }) ? undefined : textResponse(400, "use a WebSocket");
  }

  #socketHandler(): Bun.WebSocketHandler<Connection> {
    return {
      maxPayloadLength: MAX_BODY_BYTES,
      // Close the socket instead of silently dropping messages. The page then reconnects.
      closeOnBackpressureLimit: true,
      open: (socket) => {
        this.#sockets.add(socket);
        socket.data.tab = new Tab(socket.data.upstream, (message) => void socket.send(JSON.stringify(message)));
      },
      message: (socket, text) => {
        if (this.#closeIfEnded(socket)) return;
        try {
          socket.data.tab?.receive(JSON.parse(String(text)) as PageMessage);
        } catch {
          socket.close(CLOSE_POLICY_VIOLATION, "invalid dashboard message");
        }
      },
      close: (socket) => {
        this.#sockets.delete(socket);
        socket.data.tab?.close();
      },
    };
  }

  #closeIfEnded(socket: Bun.ServerWebSocket<Connection>): boolean {
    if (this.#accessPolicy.isActive(socket.data.session)) return false;
    socket.close(CLOSE_POLICY_VIOLATION, "the session has ended");
    return true;
  }
}

function serveAsset(assets: Assets, path: string, acceptsGzip: boolean): Response {
  const asset = assets[path === "/" ? "/index.html" : path];
  if (asset === undefined) return textResponse(404, "there is no such page");
  const gzipped = Buffer.from(asset.gzip, "base64");
  return new Response(acceptsGzip ? gzipped : Bun.gunzipSync(gzipped), {
    headers: {
      ...SECURITY_HEADERS,
      "content-type": asset.type,
      ...(acceptsGzip ? { "content-encoding": "gzip" } : {}),
      ...(path === "/terminal.html" ? { "content-security-policy": TERMINAL_CSP } : {}),
    },
  });
}

function textResponse(status: number, text: string, headers: Readonly<Record<string, string>> = {}): Response {
  return new Response(text, { status, headers: { ...SECURITY_HEADERS, "content-type": "text/plain", ...headers } });
}

/** Returns the error as JSON. The text of an unexpected error is not sent, because the caller may be anybody. */
function errorResponse(error: unknown): Response {
  const { code, message, hint } =
    error instanceof DavitError ? error : new DavitError("internal", "the request failed");
  const headers = { "content-type": "application/json" };
  return textResponse(STATUS_BY_CODE[code] ?? 500, JSON.stringify({ code, message, hint }), headers);
}
