// Decides whether to accept the key that a host presents, and builds the error if it is rejected. Has no side effects.

import { createHash } from "node:crypto";
import type { DavitError } from "#core/base/errors.ts";
import { assertNever } from "#core/base/invariant.ts";
import { ConnectError } from "../base/connect-error.ts";
import { type HostKeyRule, type SshTarget } from "../base/target.ts";
import {
  verifyHostKey,
  formatKnownHostsLine,
  knownKeyTypes,
  parseKnownHosts,
  removeKeyCommand,
} from "../config/known-hosts.ts";

/** Returns the "SHA256:…" fingerprint of a key blob, as `ssh-keygen -l` prints it. */
export function fingerprint(blob: Uint8Array): string {
  return `SHA256:${createHash("sha256").update(blob).digest("base64").replace(/=+$/, "")}`;
}

/** Fingerprint of an OpenSSH public key line "type base64 [comment]". */
export function fingerprintOfKeyLine(publicKeyLine: string): string {
  return fingerprint(Buffer.from(publicKeyLine.trim().split(/\s+/)[1] ?? "", "base64"));
}

/** Formats a key blob as "type base64". The type is the first string in the blob (RFC 4253, 6.6). */
export function hostKeyLine(blob: Uint8Array): string {
  const bytes = Buffer.from(blob);
  return `${bytes.subarray(4, 4 + bytes.readUInt32BE(0)).toString("latin1")} ${bytes.toString("base64")}`;
}

/**
 * Returns the host key algorithms to request, so that the host presents a key of a known type. Returns undefined if any
 * algorithm is acceptable.
 */
export function hostKeyAlgorithms(rule: HostKeyRule, target: SshTarget): readonly string[] | undefined {
  if (rule.kind === "pinned" && rule.newFingerprint !== undefined)
    return [...new Set([...algorithmsOf([rule.hostKey.split(" ")[0] ?? ""]), ...algorithmsOf(COMMON_KEY_TYPES)])];
  const types =
    rule.kind === "pinned"
      ? [rule.hostKey.split(" ")[0] ?? ""]
      : knownKeyTypes(parseKnownHosts(rule.knownHosts.join("\n")), target);
  return types.length === 0 ? undefined : algorithmsOf(types);
}

const COMMON_KEY_TYPES = ["ssh-ed25519", "ecdsa-sha2-nistp256", "ssh-rsa"];

function algorithmsOf(types: readonly string[]): readonly string[] {
  return types.flatMap((type) => (type === "ssh-rsa" ? ["rsa-sha2-512", "rsa-sha2-256"] : [type]));
}

/** Returns the error for a rejected host key, or undefined if the key is accepted. */
export function hostKeyError(rule: HostKeyRule, target: SshTarget, blob: Uint8Array): DavitError | undefined {
  const presented = Buffer.from(blob).toString("base64");
  if (rule.kind === "pinned") {
    const pinned = rule.hostKey.split(" ")[1] ?? "";
    if (pinned === presented || rule.newFingerprint === fingerprint(blob)) return undefined;
    return changedKeyError(target, [rule.newFingerprint ?? fingerprintOfKeyLine(rule.hostKey)], fingerprint(blob));
  }
  const result = verifyHostKey(parseKnownHosts(rule.knownHosts.join("\n")), target, presented);
  switch (result.kind) {
    case "known":
      return undefined;
    case "revoked":
      return new ConnectError(target, `its host key ${fingerprint(blob)} is marked @revoked in known_hosts`, {
        hint: "do not use this host until its owner has given it a new host key",
      });
    case "changed":
      return changedKeyError(
        target,
        result.expected.map((key) => fingerprint(Buffer.from(key, "base64"))),
        fingerprint(blob),
      );
    case "unknown":
      return rule.acceptNew ? undefined : unknownKeyError(target, blob);
    default:
      return assertNever(result);
  }
}

function changedKeyError(target: SshTarget, expected: readonly string[], presented: string): DavitError {
  return new ConnectError(target, `the host key changed: expected ${expected.join(" or ")}, got ${presented}`, {
    kind: "host_key_changed",
    fingerprint: presented,
    hint: `the host was installed again, or another host answers at this address. If you know why, remove the old key from your known_hosts (${removeKeyCommand(target)}), then run the command again`,
  });
}

function unknownKeyError(target: SshTarget, blob: Uint8Array): DavitError {
  const hostKey = hostKeyLine(blob);
  const type = hostKey.split(" ")[0] ?? "";
  return new ConnectError(target, `its host key is not known: ${type} ${fingerprint(blob)}`, {
    kind: "host_key_unknown",
    hint: "compare the key with `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the host, then accept it with --accept-host-key",
    details: [{ where: "known_hosts", message: formatKnownHostsLine(target, hostKey) }],
  });
}
