// Defines the parameters of an SSH connection: the target, the credentials and the accepted host keys. Does not import
// ssh2.

import type { SshAddress } from "#core/model/records.ts";

export type SshTarget = SshAddress & { readonly user: string };

export type SshServer = { readonly address: SshAddress; readonly hostKey: string };

/** The keys to authenticate with. Private keys are unencrypted PEM text. */
export type Credentials = {
  /** Private keys (PEM), or public keys ("ssh-ed25519 AAAA…") that select a key in the ssh-agent. */
  readonly identities: readonly string[];
  /** Path of an ssh-agent's socket on this machine. */
  readonly agentSocket?: string;
  /** If true, an ssh-agent key is offered only if it is listed in `identities`. */
  readonly identitiesOnly?: boolean;
};

/**
 * Defines which host key is accepted. "pinned" accepts exactly the key in `hostKey`. "known" accepts a key from the
 * known_hosts lines. A host without any such line is accepted only if `acceptNew` is set.
 */
export type HostKeyRule =
  | {
      readonly kind: "pinned";
      readonly hostKey: string;
      /** The fingerprint of a key that the user accepts in place of the pinned one. */
      readonly newFingerprint?: string | undefined;
    }
  | { readonly kind: "known"; readonly knownHosts: readonly string[]; readonly acceptNew: boolean };

/** Formats a target as "user@host:port". Port 22 is omitted. */
export function formatTarget(target: SshTarget): string {
  return `${target.user}@${formatAddress(target)}`;
}

/** Formats an address as "host:port". Port 22 is omitted. */
export function formatAddress(target: SshAddress): string {
  const host = target.host.includes(":") ? `[${target.host}]` : target.host;
  return `${host}${target.port === 22 ? "" : `:${target.port}`}`;
}

/** Returns whether a host name or address is a loopback one, such as localhost or 127.0.0.1. */
export function isLoopback(host: string): boolean {
  return /^(localhost|127(\.\d+){3}|::1)$/i.test(host);
}
