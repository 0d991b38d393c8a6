// The server of `davit dashboard` on 127.0.0.1: the page's files, the login, and a WebSocket for each tab. The files hold nothing of the
// cluster. Everything else needs a session, and must come from the page itself.

import { DavitError, reasonOf } from "../core/model/errors.ts";
import { MAX_BODY_BYTES } from "../core/protocol/limits.ts";
import type { Assets } from "./assets.ts";
import { Logins } from "./logins.ts";
import type { FromPage } from "./protocol.ts";
import { Tab, type Upstream } from "./tab.ts";

const NOTHING = "default-src 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";
const HEADERS = {
  "content-security-policy": `${NOTHING}; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; frame-ancestors 'none'`,
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "referrer-policy": "same-origin",
  "cache-control": "no-store",
};
/** xterm.js writes inline styles. So it draws in a frame that allows them, and no connection. */
const TERMINAL_POLICY = `${NOTHING}; script-src 'self'; style-src 'self' 'unsafe-inline'; frame-ancestors 'self'`;
/** Another name that leads here is a site that changed its DNS answer. The port differs behind a tunnel. */
const OWN_HOST = /^(127\.0\.0\.1|localhost)(:\d{1,5})?$/;
/** The only body is the code of a login. */
const MAX_LOGIN_BYTES = 1_024;

export type DashboardOptions = Upstream & {
  readonly assets: Assets;
  /** 0: a free one. */
  readonly port: number;
  /** A browser has used the link, and there is a new one. */
  readonly onLogin: () => void;
};

export type Dashboard = {
  /** Logs in one browser. The code is in the fragment, which browsers send to nobody. */
  readonly link: () => string;
  readonly stop: () => void;
};

type Connection = { tab?: Tab };

/** Throws `unavailable` if it cannot listen. */
export function serveDashboard(options: DashboardOptions): Dashboard {
  const logins = new Logins();
  try {
    const server = Bun.serve<Connection>({
      hostname: "127.0.0.1",
      port: options.port,
      development: false,
      reusePort: false,
      maxRequestBodySize: MAX_LOGIN_BYTES,
      fetch: (request, self) => answer(request, self, logins, options),
      websocket: socketHandler(options),
    });
    return { link: () => `http://127.0.0.1:${server.port}/#login=${logins.code}`, stop: () => void server.stop(true) };
  } catch (error) {
    const why =
      (error as NodeJS.ErrnoException).code === "EADDRINUSE" ? "another program uses this port" : reasonOf(error);
    throw new DavitError("unavailable", `cannot listen on 127.0.0.1:${options.port}: ${why}`, {
      wayOut: "choose another --port, or leave it out to get a free one",
      cause: error,
    });
  }
}

async function answer(
  request: Request,
  server: Bun.Server<Connection>,
  logins: Logins,
  { assets, onLogin }: DashboardOptions,
): Promise<Response | undefined> {
  const header = (name: string): string => request.headers.get(name) ?? "";
  if (!OWN_HOST.test(header("host"))) return plain(403, "the dashboard answers only at 127.0.0.1 and localhost");
  const { pathname } = new URL(request.url);
  if (!pathname.startsWith("/session/")) return file(assets, pathname, header("accept-encoding").includes("gzip"));
  if (header("origin") !== `http://${header("host")}`) return plain(403, "the request comes from another site");
  // several dashboards share the browser's cookies
  const name = `davit-${server.port}`;
  if (pathname === "/session/login") {
    const session = logins.redeem(await request.text());
    if (session === undefined) return plain(401, "this link is wrong or was already used");
    onLogin();
    return plain(200, session.key, {
      "set-cookie": `${name}=${session.cookie}; Path=/session; HttpOnly; SameSite=Strict`,
    });
  }
  const cookie = new Bun.CookieMap(header("cookie")).get(name) ?? "";
  // a page is not told why a WebSocket was refused, so it can also ask without one
  const isSocket = pathname === "/session/socket";
  const key = header(isSocket ? "sec-websocket-protocol" : "davit-key");
  if (!logins.has({ cookie, key })) return plain(401, "not logged in");
  return isSocket && server.upgrade(request, { data: {} }) ? undefined : plain(200, "logged in");
}

function file(assets: Assets, path: string, takesGzip: boolean): Response {
  const asset = assets[path === "/" ? "/index.html" : path];
  if (asset === undefined) return plain(404, "there is no such page");
  const packed = Buffer.from(asset.gzip, "base64");
  return new Response(takesGzip ? packed : Bun.gunzipSync(packed), {
    headers: {
      ...HEADERS,
      "content-type": asset.type,
      ...(takesGzip ? { "content-encoding": "gzip" } : {}),
      ...(path === "/terminal.html" ? { "content-security-policy": TERMINAL_POLICY } : {}),
    },
  });
}

function plain(status: number, text: string, headers: Readonly<Record<string, string>> = {}): Response {
  return new Response(text, { status, headers: { ...HEADERS, "content-type": "text/plain", ...headers } });
}

function socketHandler(upstream: Upstream): Bun.WebSocketHandler<Connection> {
  return {
    maxPayloadLength: MAX_BODY_BYTES,
    // otherwise messages would be dropped in silence; the page connects again
    closeOnBackpressureLimit: true,
    open: (socket) => {
      socket.data.tab = new Tab(upstream, (message) => void socket.send(JSON.stringify(message)));
    },
    message: (socket, text) => {
      try {
        socket.data.tab?.receive(JSON.parse(String(text)) as FromPage);
      } catch {
        socket.close(1008, "this is no message of the dashboard");
      }
    },
    close: (socket) => socket.data.tab?.close(),
  };
}
