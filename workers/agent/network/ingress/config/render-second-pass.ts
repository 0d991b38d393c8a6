// Renders the backends that send a request through the proxy a second time, and the rules that choose them. Pure.
//
// If a task closes a kept connection without an answer, HAProxy closes the client's too, or sends REFUSED_STREAM, and
// clients then repeat even a POST. No setting changes that, but a second pass turns it into status 502. The pass also
// lets an old worker hand its requests to the new one, and keeps old versions from compressing streams.
//
// HAProxy has one counter for attempts to connect and for repeats of a delivered request. So reads pass twice too: the
// second pass connects many times, and the first repeats once. A request that crashes its task then reaches only two.

import { DASHBOARD_BACKEND } from "./dashboard-backend.ts";
import { IS_HELD, RELEASE_BACKEND, USE_HOLD_BACKEND } from "./hold.ts";
import {
  COMPRESSION,
  FAILED_SOCKET,
  FLUSHES_COMPRESSION,
  ROUTE_HAS_FLAG,
  INTERNAL_HOP_TIMEOUT,
} from "./render-backend.ts";

const WRITES_BACKEND = "davit-writes";
const BUSY_BACKEND = "davit-busy-writes";
const COMPRESS_BACKEND = "davit-compress";
const DELAY_BACKEND = "davit-delay";
const READS_BACKEND = "davit-reads";
export const SECOND_PASS_BACKENDS: readonly string[] = [
  READS_BACKEND,
  DELAY_BACKEND,
  WRITES_BACKEND,
  BUSY_BACKEND,
  COMPRESS_BACKEND,
  RELEASE_BACKEND,
];
/**
 * Above this rate, a route's writes share connections. Below it they gain little, and a task could close a connection
 * for being idle just as a write is sent.
 */
export const BUSY_WRITES_PER_SECOND = 100;
/** Above this rate, a route's reads go directly to a task and are not repeated, because the pass would slow them. */
export const MAX_REPEATABLE_PER_SECOND = 1_000;
const IS_READ = "{ method GET HEAD OPTIONS }";
/** Does nothing while the route is unknown, or if the request is counted already. */
export const COUNT_READ = `http-request track-sc2 var(txn.route) table ${READS_BACKEND} if ${IS_READ}`;
/**
 * WebSockets and event streams would hold three more sockets for long, and their clients connect again themselves. After
 * `davit upgrade --back`, the older agent disables the servers that it does not know, before it reloads the proxy.
 */
const IS_REPEATABLE = `${IS_READ} !{ req.hdr(upgrade) -m found } !{ req.fhdr(accept) -m str text/event-stream } { srv_is_up(${READS_BACKEND}/first) }`;
/** With this status, the second pass asks for a repeat. With 502, a task's own answer would be repeated too. */
export const UNANSWERED_STATUS = 501;
const UNANSWERED_HEADER = "davit-unanswered";
/** A process that ends may close its listening socket last, and would swallow an immediate repeat. */
const REPEAT_DELAY = "100ms";
/** For HTTP frontends: an old worker closes a kept connection after a response, when no request can be on its way. */
export const CLOSE_AFTER_RESPONSE = `.if version_atleast(2.6)
  option idle-close-on-response
.endif`;
/** HAProxy retries only a request that fits into its buffer of 16 KiB. */
const IS_SMALL =
  "{ req.hdr_val(content-length) le 4096 } { req.hdrs -m len le 6144 } { url -m len le 1024 } !{ req.hdr(expect) -m found }";

/**
 * Renders the last rules of the public frontend. The first request of a connection gets its 502 without help. Writes
 * to tasks with HTTP/2 stay direct, because HTTP/1 cannot carry gRPC.
 */
export function renderBackendChoice(isLogged: boolean): string {
  return `  acl is_write method POST PUT PATCH DELETE
  acl is_dashboard var(txn.route) -m beg ${DASHBOARD_BACKEND}|
  acl has_pass var(txn.pass) -m found
  http-request set-var(txn.pass) str(${WRITES_BACKEND}) if is_write !{ http_first_req } !{ ${ROUTE_HAS_FLAG} +2 } !is_dashboard || { stopping } !is_dashboard
.if version_atleast(2.6)
  http-request track-sc1 var(txn.route) table ${BUSY_BACKEND} if has_pass
  http-request set-var(txn.pass) str(${BUSY_BACKEND}) if has_pass !{ stopping } { sc_http_req_rate(1) gt ${BUSY_WRITES_PER_SECOND} } ${IS_SMALL}
.endif
.if ${FLUSHES_COMPRESSION}
.else
  http-request set-var(txn.pass) str(${COMPRESS_BACKEND}) if { ${ROUTE_HAS_FLAG} +z } { req.hdr(accept-encoding) -m sub gzip }
.endif
${isLogged ? `  http-request set-log-level silent if has_pass !${IS_HELD}\n` : ""}  ${USE_HOLD_BACKEND} !{ stopping }
  use_backend %[var(txn.pass)] if has_pass
  use_backend ${READS_BACKEND} if !{ sc_http_req_rate(2) gt ${MAX_REPEATABLE_PER_SECOND} } ${IS_REPEATABLE} !is_dashboard
  use_backend %[var(txn.route),field(1,|)]`;
}

/**
 * Renders the backends, and the frontend behind them. `routeRules` find a request's route. Only the proxy may connect
 * to the sockets, because that frontend believes X-Forwarded-For.
 *
 * Busy writes use kept connections. If one closes, HAProxy retries at the only server with a weight, which answers 502
 * and reaches no task. A read is repeated in the same way, at a server that does. A stream is hidden from compression
 * by a prefix of its type, because HAProxy decides before it runs the rules of the same pass.
 */
export function renderSecondPass(runtimeDirectory: string, routeRules: string): string {
  const socket = (name: string): string => `unix@${runtimeDirectory}/${name}.sock`;
  const bind = (name: string): string => `bind ${socket(name)} name ${name} mode 600 user haproxy`;
  const isUnanswered = "{ status 502 } { so_name -m str reads } !{ var(txn.answered) -m found }";
  return `${renderFreshBackend(WRITES_BACKEND, socket("writes"))}

${renderFreshBackend(COMPRESS_BACKEND, socket("compress"))}
  ${COMPRESSION.join("\n  ")}
  http-response replace-header Content-Type ^stream:(.*) \\1

backend ${BUSY_BACKEND}
  stick-table type string len 32 size 10k expire 2s store http_req_rate(1s)
  option http-buffer-request
  retry-on conn-failure empty-response
  timeout http-request 60s
  timeout server ${INTERNAL_HOP_TIMEOUT}
  use-server kept if TRUE
  server kept ${socket("kept")} weight 0
  server failed ${socket(FAILED_SOCKET)} pool-max-conn 0

backend ${READS_BACKEND}
  stick-table type string len 32 size 10k expire 2s store http_req_rate(1s)
  retries 1
  retry-on conn-failure empty-response ${UNANSWERED_STATUS}
  timeout server ${INTERNAL_HOP_TIMEOUT}
  http-request set-log-level silent
  http-response set-status 502 if { status ${UNANSWERED_STATUS} } { res.hdr(${UNANSWERED_HEADER}) -m found }
  use-server first if TRUE
  server first ${socket("reads")} weight 0
  server repeat ${socket("delay")} pool-max-conn 0

listen ${DELAY_BACKEND}
  mode tcp
  no log
  ${bind("delay")}
  timeout client ${INTERNAL_HOP_TIMEOUT}
  timeout server ${INTERNAL_HOP_TIMEOUT}
  tcp-request inspect-delay ${REPEAT_DELAY}
  tcp-request content accept if WAIT_END
  server repeat ${socket("kept")}

frontend ${WRITES_BACKEND}-in
${CLOSE_AFTER_RESPONSE}
  ${bind("writes")} accept-proxy
  ${bind("compress")} accept-proxy
  ${bind("kept")}
  ${bind("reads")}
  ${bind(FAILED_SOCKET)}
  timeout client ${INTERNAL_HOP_TIMEOUT}
  timeout http-keep-alive ${INTERNAL_HOP_TIMEOUT}
${routeRules}
  http-response replace-header Content-Type (.*) stream:\\1 if { so_name -m str compress } !{ res.hdr(content-length) -m found }
  http-response set-var(txn.answered) bool(1) if { status 502 }
  http-after-response set-header ${UNANSWERED_HEADER} 1 if ${isUnanswered}
  http-after-response set-status ${UNANSWERED_STATUS} if ${isUnanswered}
  ${USE_HOLD_BACKEND} !{ so_name -m str ${FAILED_SOCKET} }
  use_backend ${READS_BACKEND} if { so_name -m str writes compress } ${IS_REPEATABLE}
  use_backend %[var(txn.route),field(1,|)]
`;
}

/** Renders a backend that makes each request the first of a new connection. */
function renderFreshBackend(name: string, socket: string): string {
  return `backend ${name}
  option http-server-close
  http-reuse never
  timeout server ${INTERNAL_HOP_TIMEOUT}
  timeout tunnel ${INTERNAL_HOP_TIMEOUT}
  use-server h2 if { ${ROUTE_HAS_FLAG} +2 }
  server h1 ${socket} send-proxy-v2
  server h2 ${socket} send-proxy-v2 proto h2 weight 0`;
}
