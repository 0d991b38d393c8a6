// Defines, merges and checks the flags that `davit install` and `davit init` pass on to the coordinator.

import { spawnSync } from "node:child_process";
import { resolve } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { renderOptions, type UpFlags, flagsToArgs } from "./unit.ts";

/** The options of `davit up` that `davit install` accepts, keyed by the name of the parsed flag. */
const UP_OPTIONS = {
  dataDir: ["--data-dir", "DIR", "directory for the state, keys and socket (default: /var/lib/davit-coordinator)"],
  listen: ["--listen", "HOST:PORT", "address of the HTTP API, or 'off' (default: 127.0.0.1:7373)"],
  addressPool: [
    "--address-pool",
    "CIDR",
    "address range of the containers (default: 10.210.0.0/16); cannot be changed later",
  ],
  encryption: [
    "--encryption",
    "HOW",
    "encryption between nodes: wireguard or off (default: wireguard); cannot be changed later",
  ],
  meshPort: ["--mesh-port", "PORT", "UDP port between nodes (default: 51820); cannot be changed later"],
  acmeDirectory: ["--acme-directory", "URL", "URL of the ACME server for public certificates (default: Let's Encrypt)"],
  acmeEmail: ["--acme-email", "ADDRESS", "contact address for the ACME account"],
  acmeCa: ["--acme-ca", "FILE", "CA certificate (PEM) of a private ACME server"],
  acmeDnsHook: [
    "--acme-dns-hook",
    "PROGRAM",
    "program that sets DNS records for the ACME challenge dns-01; wildcards need it",
  ],
  logLevel: ["--log-level", "LEVEL", "debug, info, warning or error (default: info)"],
} as const satisfies Readonly<Record<string, readonly [flag: string, placeholder: string, brief: string]>>;

export type InstallFlags = { readonly [Name in keyof typeof UP_OPTIONS]?: string };

/** The options that name no file, which `davit init` takes too. */
export const CLUSTER_OPTION_FLAGS = {
  listen: flagDefinition("listen"),
  addressPool: flagDefinition("addressPool"),
  encryption: flagDefinition("encryption"),
  meshPort: flagDefinition("meshPort"),
  acmeDirectory: flagDefinition("acmeDirectory"),
  acmeEmail: flagDefinition("acmeEmail"),
  logLevel: flagDefinition("logLevel"),
};

export function flagDefinition(name: keyof typeof UP_OPTIONS) {
  const [, placeholder, brief] = UP_OPTIONS[name];
  return { kind: "parsed", parse: String, optional: true, brief, placeholder } as const;
}

/**
 * Merges the new options into the current ones. Paths are made absolute, because the service runs in another directory.
 */
export function mergeFlags(currentFlags: UpFlags, installFlags: InstallFlags, cwd: string): UpFlags {
  const flags: Record<string, string> = { ...currentFlags };
  for (const [name, [flag, placeholder]] of Object.entries(UP_OPTIONS)) {
    const value = installFlags[name as keyof InstallFlags];
    if (value === undefined) continue;
    flags[flag] = ["DIR", "FILE", "PROGRAM"].includes(placeholder) ? resolve(cwd, value) : value;
  }
  return flags;
}

/**
 * Validates the options with `davit up --check`. With invalid options, systemd would restart the coordinator in a loop.
 */
export function checkUpFlags(flags: UpFlags): void {
  // This throws for values that the options file cannot hold.
  renderOptions(flags);
  const result = spawnSync(process.execPath, ["up", ...flagsToArgs(flags), "--check"], { encoding: "utf8" });
  if (result.status === 0) return;
  const [message = "", hint] = result.stderr.trim().split("\n  hint: ");
  const options = hint === undefined ? {} : { hint };
  throw new DavitError("invalid_input", message.replace(/^davit: /, ""), options);
}
