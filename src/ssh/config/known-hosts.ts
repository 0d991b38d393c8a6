// Parses OpenSSH known_hosts lines and verifies host keys against them. Supports plain, wildcard, `[host]:port`, hashed
// and `@revoked` entries, as described in sshd(8), "SSH_KNOWN_HOSTS FILE FORMAT". The CLI also uses this module, so the
// module does not import `ssh2`.

import { createHmac } from "node:crypto";
import { quoteWord } from "#core/base/shell-word.ts";
import type { SshAddress } from "#core/model/records.ts";
import { matchesPatterns } from "./patterns.ts";

export type KnownHost = {
  readonly hosts: string;
  readonly keyType: string;
  /** Base64 of the key's blob. */
  readonly key: string;
  readonly marker?: "revoked" | "cert-authority";
};

export type HostKeyResult =
  | { readonly kind: "known" }
  | { readonly kind: "unknown" }
  | { readonly kind: "revoked" }
  /** The host has known keys, but the presented key is not one of them. */
  | { readonly kind: "changed"; readonly expected: readonly string[] };

/** Parses a known_hosts file. Comments, empty lines and unrecognised lines are skipped. */
export function parseKnownHosts(text: string): readonly KnownHost[] {
  return text.split("\n").flatMap((line) => {
    const words = line.trim().split(/\s+/);
    const first = words[0] ?? "";
    if (first === "" || first.startsWith("#")) return [];
    const marker = first === "@revoked" ? "revoked" : first === "@cert-authority" ? "cert-authority" : undefined;
    const [hosts, keyType, key] = first.startsWith("@") ? words.slice(1) : words;
    if (hosts === undefined || keyType === undefined || key === undefined) return [];
    if (first.startsWith("@") && marker === undefined) return [];
    return [{ hosts, keyType, key, ...(marker === undefined ? {} : { marker }) }];
  });
}

/**
 * Returns the lines of `text` that match this address, unchanged. A client sends only these instead of its whole file.
 */
export function knownHostLinesFor(text: string, address: SshAddress): readonly string[] {
  const matchesAddress = (hosts: string): boolean =>
    matchesHost(hosts, address) || matchesHost(hosts, withDefaultPort(address));
  return text.split("\n").filter((line) => parseKnownHosts(line).some(({ hosts }) => matchesAddress(hosts)));
}

/**
 * Returns the entries for a HostKeyAlias, with the alias replaced by the real address. The verification code only has
 * the real address.
 */
export function aliasLinesFor(text: string, alias: string, address: SshAddress): readonly string[] {
  return parseKnownHosts(text)
    .filter(({ hosts }) => matchesHost(hosts, { host: alias, port: DEFAULT_PORT }))
    .map(({ marker, keyType, key }) =>
      [...(marker === undefined ? [] : [`@${marker}`]), formatHost(address), keyType, key].join(" "),
    );
}

/** Formats a known_hosts line. `hostKey` has the form "type base64". */
export function formatKnownHostsLine(address: SshAddress, hostKey: string): string {
  return `${formatHost(address)} ${hostKey}`;
}

/** Returns the command that removes the keys of an address from the user's known_hosts. */
export function removeKeyCommand(address: SshAddress): string {
  return `\`ssh-keygen -R ${quoteWord(formatHost(address))}\``;
}

/** Returns the known key types for an address, in file order. The handshake must request one of them. */
export function knownKeyTypes(entries: readonly KnownHost[], address: SshAddress): readonly string[] {
  const matching = entries.filter((entry) => entry.marker === undefined && matchesHost(entry.hosts, address));
  return [...new Set(matching.map((entry) => entry.keyType))];
}

/**
 * Verifies the key that a host presented. If the host has no known keys, the result is `unknown`. Otherwise the
 * presented key must be one of the known keys, whatever their types.
 */
export function verifyHostKey(entries: readonly KnownHost[], address: SshAddress, key: string): HostKeyResult {
  const matching = entries.filter((entry) => entry.marker !== "cert-authority" && matchesHost(entry.hosts, address));
  if (matching.some((entry) => entry.marker === "revoked" && entry.key === key)) return { kind: "revoked" };
  const trusted = matching.filter((entry) => entry.marker === undefined);
  if (trusted.some((entry) => entry.key === key)) return { kind: "known" };
  if (trusted.length === 0) {
    // Like ssh, also accept a key from an entry that names the host without a port. If that entry has a different key,
    // the result is `unknown`, not `changed`.
    const isKnownWithoutPort =
      address.port !== DEFAULT_PORT && verifyHostKey(entries, withDefaultPort(address), key).kind === "known";
    return { kind: isKnownWithoutPort ? "known" : "unknown" };
  }
  return { kind: "changed", expected: trusted.map((entry) => entry.key) };
}

const DEFAULT_PORT = 22;

function withDefaultPort({ host }: SshAddress): SshAddress {
  return { host, port: DEFAULT_PORT };
}

/** Formats an address as it is written in known_hosts. */
function formatHost({ host, port }: SshAddress): string {
  return port === DEFAULT_PORT ? host.toLowerCase() : `[${host.toLowerCase()}]:${port}`;
}

function matchesHost(hosts: string, address: SshAddress): boolean {
  const name = formatHost(address);
  return hosts.startsWith("|1|") ? isHashOf(hosts, name) : matchesPatterns(hosts.toLowerCase().split(","), name);
}

/** `|1|salt|hash`, both base64: HMAC-SHA1 of the name with the salt as key. */
function isHashOf(hashed: string, name: string): boolean {
  const [, , salt, hash] = hashed.split("|");
  if (salt === undefined || hash === undefined) return false;
  return createHmac("sha1", Buffer.from(salt, "base64")).update(name).digest("base64") === hash;
}
