// Runs the server of `davit dashboard` on 127.0.0.1. A browser logs in with a one-time link, and gets the rights of the
// user who runs the command.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Assets } from "./assets.ts";
import { DashboardHandler, type AccessPolicy } from "./handler.ts";
import { LoginSessions } from "./logins.ts";
import type { Upstream } from "./upstream.ts";

/**
 * The accepted Host headers. Any other host name indicates DNS rebinding. Any port is accepted, because the port
 * differs behind a tunnel.
 */
const ALLOWED_HOST = /^(127\.0\.0\.1|localhost)(:\d{1,5})?$/;

export type DashboardOptions = Upstream & {
  readonly assets: Assets;
  /** Port 0 selects any free port. */
  readonly port: number;
  /** Called after a browser has used the login link. `loginLink()` then returns a new one. */
  readonly onLogin: () => void;
};

export type DashboardServerHandle = {
  /** Returns a one-time login link. The code is in the URL fragment, which browsers do not send in requests. */
  readonly loginLink: () => string;
  readonly stop: () => void;
};

/** Starts the server. Throws `unavailable` if it cannot listen. */
export function serveDashboard(options: DashboardOptions): DashboardServerHandle {
  const logins = new LoginSessions();
  const { serveOptions } = new DashboardHandler(localAccessPolicy(logins, options), options.assets);
  try {
    const server = Bun.serve({ ...serveOptions, hostname: "127.0.0.1", port: options.port, reusePort: false });
    return {
      loginLink: () => `http://127.0.0.1:${server.port}/#login=${logins.code}`,
      stop: () => void server.stop(true),
    };
  } catch (error) {
    const reason =
      (error as NodeJS.ErrnoException).code === "EADDRINUSE" ? "another program uses this port" : reasonOf(error);
    throw new DavitError("unavailable", `cannot listen on 127.0.0.1:${options.port}: ${reason}`, {
      hint: "choose another --port, or leave it out to get a free one",
      cause: error,
    });
  }
}

function localAccessPolicy(logins: LoginSessions, options: DashboardOptions): AccessPolicy {
  return {
    originOf: (host) => (ALLOWED_HOST.test(host) ? `http://${host}` : undefined),
    // Browsers share cookies between ports, so the name includes the port to keep several dashboards apart.
    cookieSettings: (port) => ({ name: `davit-${port}`, attributes: "Path=/session" }),
    logIn: async (code) => {
      const session = logins.redeem(code);
      if (session === undefined) throw new DavitError("unauthenticated", "this link is wrong or was already used");
      options.onLogin();
      return session;
    },
    logOut: async (session) => logins.end(session),
    isActive: (session) => logins.has(session),
    upstreamOf: async () => options,
  };
}
