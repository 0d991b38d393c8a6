// Expands `~`, tokens such as `%h`, and `${NAME}` in the paths of an OpenSSH client configuration. See ssh_config(5),
// "TOKENS" and "ENVIRONMENT VARIABLES".

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { hostname, userInfo } from "node:os";
import type { SshTarget } from "../base/target.ts";

export type PathContext = {
  readonly home: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Token values by letter, from `tokensOf`. */
  readonly tokens: Readonly<Record<string, string>>;
};

/** Returns the name of this process's account, as ssh does. Bun's `userInfo` reads only $USER. */
export function localUserName(): string {
  const { status, stdout } = spawnSync("id", ["-un"], { encoding: "utf8" });
  return status === 0 ? stdout.trim() : userInfo().username;
}

/**
 * Returns the token values for one host. `originalHost` is the name as the user typed it. `proxyJump` is its ProxyJump
 * value, or empty.
 */
export function tokensOf(
  { host, port, user }: SshTarget,
  originalHost: string,
  hostKeyAlias: string | undefined,
  proxyJump: string,
): Readonly<Record<string, string>> {
  const { uid } = userInfo();
  const localHostName = hostname();
  return {
    "%": "%",
    C: createHash("sha1").update(`${localHostName}${host}${port}${user}${proxyJump}`).digest("hex"),
    h: host,
    i: String(uid),
    j: proxyJump,
    k: hostKeyAlias ?? originalHost,
    L: localHostName.split(".")[0] ?? localHostName,
    l: localHostName,
    n: originalHost,
    p: String(port),
    r: user,
    u: localUserName(),
  };
}

/** Expands a path. Returns undefined if it uses an unset variable, in which case ssh ignores the setting. */
export function expandPath(path: string, { home, environment, tokens }: PathContext): string | undefined {
  let areVariablesSet = true;
  const expanded = path
    .replace(/^~(?=\/|$)/, home)
    .replaceAll(/%(.)|\$\{([^}]*)\}/g, (match, letter?: string, name?: string) => {
      if (letter !== undefined) return letter === "d" ? home : (tokens[letter] ?? match);
      const value = environment[name ?? ""];
      if (value === undefined) areVariablesSet = false;
      return value ?? "";
    });
  return areVariablesSet ? expanded : undefined;
}

/** Whether the name of a host or user can stand in a shell's command without quotes. */
export function isPlainName(name: string): boolean {
  return /^(?!-)[\p{L}\w.:@%+=,/-]*$/u.test(name);
}
