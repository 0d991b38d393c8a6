// Runs the server of `davit dashboard` on 127.0.0.1. It serves the static files, the login, and one WebSocket for each
// tab. The static files contain no cluster data; all other requests must come from the page's own origin, and need the
// login code or a session.

import { DavitError, reasonOf } from "../core/model/errors.ts";
import { MAX_BODY_BYTES } from "../core/protocol/limits.ts";
import type { Assets } from "./assets.ts";
import { Logins } from "./logins.ts";
import type { PageMessage } from "./protocol.ts";
import { Tab, type Upstream } from "./tab.ts";

const BASE_POLICY = "default-src 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";
const SECURITY_HEADERS = {
  "content-security-policy": `${BASE_POLICY}; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; frame-ancestors 'none'`,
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
const TERMINAL_POLICY = `${BASE_POLICY}; script-src 'self'; style-src 'self' 'unsafe-inline'; frame-ancestors 'self'`;
/**
 * The accepted Host headers. Any other host name indicates DNS rebinding. Any port is accepted, because the port
 * differs behind a tunnel.
 */
const ALLOWED_HOST = /^(127\.0\.0\.1|localhost)(:\d{1,5})?$/;
/** The maximum size of a request body. The only body that is ever sent is a login code. */
const MAX_LOGIN_BYTES = 1_024;

export type DashboardOptions = Upstream & {
  readonly assets: Assets;
  /** Port 0 selects any free port. */
  readonly port: number;
  /** Called after a browser has used the login link. `link()` then returns a new one. */
  readonly onLogin: () => void;
};

export type Dashboard = {
  /** Returns a one-time login link. The code is in the URL fragment, which browsers do not send in requests. */
  readonly link: () => string;
  readonly stop: () => void;
};

type Connection = { tab?: Tab };

/** Starts the server. Throws `unavailable` if it cannot listen. */
export function serveDashboard(options: DashboardOptions): Dashboard {
  const logins = new Logins();
  try {
    const server = Bun.serve<Connection>({
      hostname: "127.0.0.1",
      port: options.port,
      development: false,
      reusePort: false,
      maxRequestBodySize: MAX_LOGIN_BYTES,
      fetch: (request, bunServer) => handleRequest(request, bunServer, logins, options),
      websocket: socketHandler(options),
    });
    return { link: () => `http://127.0.0.1:${server.port}/#login=${logins.code}`, stop: () => void server.stop(true) };
  } catch (error) {
    const reason =
      (error as NodeJS.ErrnoException).code === "EADDRINUSE" ? "another program uses this port" : reasonOf(error);
    throw new DavitError("unavailable", `cannot listen on 127.0.0.1:${options.port}: ${reason}`, {
      hint: "choose another --port, or leave it out to get a free one",
      cause: error,
    });
  }
}

async function handleRequest(
  request: Request,
  server: Bun.Server<Connection>,
  logins: Logins,
  { assets, onLogin }: DashboardOptions,
): Promise<Response | undefined> {
  const header = (headerName: string): string => request.headers.get(headerName) ?? "";
  if (!ALLOWED_HOST.test(header("host")))
    return textResponse(403, "the dashboard answers only at 127.0.0.1 and localhost");
  const { pathname } = new URL(request.url);
  if (!pathname.startsWith("/session/"))
    return serveAsset(assets, pathname, header("accept-encoding").includes("gzip"));
  if (header("origin") !== `http://${header("host")}`) return textResponse(403, "the request comes from another site");
  // Browsers share cookies between ports, so the name includes the port to keep several dashboards apart.
  const cookieName = `davit-${server.port}`;
  if (pathname === "/session/login") {
    const session = logins.redeem(await request.text());
    if (session === undefined) return textResponse(401, "this link is wrong or was already used");
    onLogin();
    return textResponse(200, session.key, {
      "set-cookie": `${cookieName}=${session.cookie}; Path=/session; HttpOnly; SameSite=Strict`,
    });
  }
  const cookie = new Bun.CookieMap(header("cookie")).get(cookieName) ?? "";
  // Browsers do not reveal why a WebSocket was refused, so the page can also check its session with a plain request.
  const isSocket = pathname === "/session/socket";
  const key = header(isSocket ? "sec-websocket-protocol" : "davit-key");
  if (!logins.has({ cookie, key })) return textResponse(401, "not logged in");
  return isSocket && server.upgrade(request, { data: {} }) ? undefined : textResponse(200, "logged in");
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
      ...(path === "/terminal.html" ? { "content-security-policy": TERMINAL_POLICY } : {}),
    },
  });
}

function textResponse(status: number, text: string, headers: Readonly<Record<string, string>> = {}): Response {
  return new Response(text, { status, headers: { ...SECURITY_HEADERS, "content-type": "text/plain", ...headers } });
}

function socketHandler(upstream: Upstream): Bun.WebSocketHandler<Connection> {
  return {
    maxPayloadLength: MAX_BODY_BYTES,
    // Close the socket instead of silently dropping messages. The page then reconnects.
    closeOnBackpressureLimit: true,
    open: (socket) => {
      socket.data.tab = new Tab(upstream, (message) => void socket.send(JSON.stringify(message)));
    },
    message: (socket, text) => {
      try {
        socket.data.tab?.receive(JSON.parse(String(text)) as PageMessage);
      } catch {
        socket.close(1008, "invalid dashboard message");
      }
    },
    close: (socket) => socket.data.tab?.close(),
  };
}
