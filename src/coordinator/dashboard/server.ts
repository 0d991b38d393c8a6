// Runs the dashboard's server inside the coordinator, on a private Unix socket that only the tunnels from the nodes
// connect to. Each session calls the API with its own token, over a second socket that requires a token. So the API
// enforces roles and limits exactly as it does for the command line.

import { connect, isIP } from "node:net";
import { join } from "node:path";
import { type ApiServer, listenOnSocket } from "#api/serve.ts";
import { dashboardOf } from "#core/facts/access/dashboard.ts";
import type { TunnelSocket } from "#core/protocol/tunnel.ts";
import { loadAssets } from "#dashboard/assets.ts";
import { DashboardHandler, type AccessPolicy } from "#dashboard/handler.ts";
import { socketUpstream } from "#dashboard/socket-upstream.ts";
import { createUploadLoader } from "#dashboard/upload-loader.ts";
import type { Clock } from "#ports/clock.ts";
import { DashboardSessions, type DashboardSessionsInput } from "./sessions.ts";

/** The interval at which open WebSockets are checked. The API checks the tokens of its streams just as often. */
const SESSION_CHECK_INTERVAL_MS = 1_000;
/**
 * The longest lifetime that browsers accept for a cookie. The session itself ends when its token expires or is revoked.
 */
const COOKIE_LIFETIME_S = 400 * 86_400;

export type DashboardServerInput = DashboardSessionsInput & {
  readonly dataDir: string;
  readonly api: Pick<ApiServer, "listenWithTokenAuth">;
  readonly clock: Pick<Clock, "after">;
};

export type DashboardServer = { readonly connect: () => TunnelSocket; readonly stop: () => Promise<void> };

export async function startDashboardServer(input: DashboardServerInput): Promise<DashboardServer> {
  const { dataDir, api, clock } = input;
  const [socketPath, apiSocketPath] = [join(dataDir, "dashboard.sock"), join(dataDir, "token.sock")];
  const handler = new DashboardHandler(createAccessPolicy(input, apiSocketPath), await loadAssets());
  api.listenWithTokenAuth(apiSocketPath);
  const server = listenOnSocket(socketPath, (unix) => Bun.serve({ ...handler.serveOptions, unix }));
  const checkSessions = (): void => {
    handler.closeEndedSessions();
    timer = clock.after(SESSION_CHECK_INTERVAL_MS, checkSessions);
  };
  let timer = clock.after(SESSION_CHECK_INTERVAL_MS, checkSessions);
  return {
    connect: () => connect(socketPath),
    stop: async () => {
      timer.cancel();
      await server.stop();
    },
  };
}

function createAccessPolicy(input: DashboardServerInput, apiSocketPath: string): AccessPolicy {
  const sessions = new DashboardSessions(input);
  const loadUpload = createUploadLoader();
  return {
    originOf: (hostHeader) => {
      const host = dashboardOf(input.backend.world().state)?.host;
      // Any port is accepted, because a router or load balancer may forward another port to 443.
      return hostHeader.replace(/:\d{1,5}$/, "") === host ? `https://${hostHeader}` : undefined;
    },
    // With the prefix __Host-, browsers let no other host of the domain set or replace the cookie.
    cookieSettings: () => ({ name: "__Host-davit", attributes: `Path=/; Secure; Max-Age=${COOKIE_LIFETIME_S}` }),
    logIn: (secret, request) => sessions.logIn(secret, clientAddress(request)),
    logOut: (session, request) => sessions.logOut(session, clientAddress(request)),
    isActive: (session) => sessions.tokenOf(session) !== undefined,
    upstreamOf: async (session) => {
      const token = sessions.tokenOf(session);
      return token && socketUpstream(apiSocketPath, await sessions.sign(token), loadUpload);
    },
  };
}

/** The ingress replaces any X-Forwarded-For header of the client with the address that it sees. */
function clientAddress(request: Request): string {
  const address = request.headers.get("x-forwarded-for") ?? "";
  return isIP(address) === 0 ? "unknown address" : address;
}
