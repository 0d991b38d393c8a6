// Classifies the error of a connection to a node, so that `davit status` can choose its remedy.

import { NodeConnectionError } from "#core/base/errors.ts";
import { ConnectError } from "../base/connect-error.ts";
import { formatTarget, type SshTarget } from "../base/target.ts";
import { isRefused } from "../connection/tcp.ts";

/** The message says if the host is a jump host. Otherwise users would mistake its address for the node's. */
export function withFailure(error: unknown, jump: readonly SshTarget[]): unknown {
  if (!(error instanceof ConnectError)) return error;
  const { kind, hint, target, reason, fingerprint = "FINGERPRINT" } = error;
  const isJumpHost = jump.some((hop) => formatTarget(hop) === target);
  const message = isJumpHost ? `cannot connect to the jump host ${target}: ${reason}` : error.message;
  if (kind === "host_key_changed")
    return new NodeConnectionError(message, { kind, fingerprint, ...(isJumpHost && { isJumpHost }) }, error);
  if (isJumpHost) return new NodeConnectionError(message, { kind: "jump_host_unreachable" }, error, hint);
  if (kind === "ssh_keys_refused") return new NodeConnectionError(message, { kind: "login_refused" }, error, hint);
  return isRefused(error) ? new NodeConnectionError(message, { kind: "port_closed" }, error, hint) : error;
}
