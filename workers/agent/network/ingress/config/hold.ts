// Makes a route's requests wait while its only task is replaced. Pure.
//
// Each backend has a second one that holds. While its server `open` is disabled, HAProxy keeps trying to connect to a
// closed port. `open` leads through the proxy again. So a request has not been sent while it waits, its
// route's timeout has not begun, and the wait ends even without the agent.

import type { IngressOptions } from "#core/model/network/ingress.ts";
import { renderErrorPage } from "./error-pages.ts";
import { INTERNAL_HOP_TIMEOUT, ROUTE_HAS_FLAG } from "./render-backend.ts";

const SUFFIX = "-hold";
/** Browsers wait this long, and so do most load balancers. */
export const HOLD_MS = 60_000;
/** HAProxy waits for its connect timeout between two attempts. */
const RETRY_MS = 200;
/** No protocol has this port, and only root can open it. At a missing Unix socket, HAProxy retries without waiting. */
const CLOSED_PORT = "127.0.0.4:4";
/** For each route and node. A waiting request takes about 20 KiB. */
const MAX_HELD = 1_000;
/** A task that has just started must not get all requests at once. */
const RELEASES_PER_SECOND = 200;

export const RELEASE_BACKEND = "davit-release";
export const IS_HELD = `{ ${ROUTE_HAS_FLAG} +w }`;
export const USE_HOLD_BACKEND = `use_backend %[var(txn.route),field(1,|)]${SUFFIX} if ${IS_HELD}`;

export function isHoldBackend(name: string): boolean {
  return name.endsWith(SUFFIX);
}

/** Returns the name of the route's own backend, also for the one that holds its requests. */
export function routeBackendOf(name: string): string {
  return isHoldBackend(name) ? name.slice(0, -SUFFIX.length) : name;
}

/** Renders the section that passes released requests on to the second pass, with their PROXY header. */
export function renderRelease(runtimeDirectory: string): string {
  return `listen ${RELEASE_BACKEND}
  mode tcp
  no log
  bind unix@${runtimeDirectory}/release.sock mode 600 user haproxy
  rate-limit sessions ${RELEASES_PER_SECOND}
  timeout client ${INTERNAL_HOP_TIMEOUT}
  timeout server ${INTERNAL_HOP_TIMEOUT}
  server writes unix@${runtimeDirectory}/writes.sock`;
}

/** Released connections, such as WebSockets, stay in this backend. They do not count towards the limit. */
export function renderHoldBackend(
  backend: string,
  { protocol, errorPages }: IngressOptions,
  isHeld: boolean,
  runtimeDirectory: string,
): string {
  const name = `${backend}${SUFFIX}`;
  const countReleased = `set-var(txn.released) srv_conn(${name}/open)`;
  const isFull = `{ be_conn,sub(txn.released) gt ${MAX_HELD} }`;
  const rules =
    protocol === "tcp"
      ? ["mode tcp", `tcp-request content ${countReleased}`, `tcp-request content reject if ${isFull}`]
      : [
          "option http-server-close",
          "http-reuse never",
          `http-request ${countReleased}`,
          `http-request deny deny_status 503 if ${isFull}`,
          "http-response set-log-level silent",
          ...(errorPages?.["503"] === undefined ? [] : [renderErrorPage(503, errorPages["503"])]),
        ];
  const socket = `unix@${runtimeDirectory}/${protocol === "tcp" ? "passthrough" : "release"}.sock`;
  return `backend ${name}
  ${rules.join("\n  ")}
  option abortonclose
  balance first
  retries ${HOLD_MS / RETRY_MS}
  timeout connect ${RETRY_MS}ms
  timeout server ${INTERNAL_HOP_TIMEOUT}
  timeout tunnel ${INTERNAL_HOP_TIMEOUT}
  server open ${socket} send-proxy-v2${protocol === "h2c" ? " proto h2" : ""}${isHeld ? " disabled" : ""}
  server closed ${CLOSED_PORT} backup`;
}
