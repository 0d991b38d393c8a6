// Resolves a target that the user typed ("admin@web-1", "10.0.0.11:2222") to the host, port, user, keys, jump hosts and
// known_hosts lines needed to connect. Reads the user's SSH files. Does not import ssh2, so that the CLI starts
// quickly.

import { existsSync, globSync, readFileSync } from "node:fs";
import { homedir, userInfo } from "node:os";
import { dirname, isAbsolute, join } from "node:path";
import { DavitError } from "../../core/model/errors.ts";
import { optionalField } from "../../core/model/optional-field.ts";
import type { SshAddress } from "../../core/model/records.ts";
import type { SshTarget } from "../target.ts";
import { aliasLinesFor, knownHostLinesFor } from "./known-hosts.ts";
import { type ConfigLine, type HostSettings, parseConfigLines, settingsFor } from "./parse.ts";
import { expandPath, type PathContext, tokensOf } from "./tokens.ts";

export type ResolvedTarget = {
  readonly user: string;
  readonly host: string;
  readonly port: number;
  readonly identities: readonly string[];
  readonly agentSocket?: string;
  readonly identitiesOnly: boolean;
  readonly jump: readonly SshTarget[];
  readonly knownHosts: readonly string[];
  /** One message for each key file that was found but cannot be used. They are shown if the login fails. */
  readonly skippedKeyMessages: readonly string[];
  /** Key files that are protected by a passphrase. Once unlocked, they can be added to `identities`. */
  readonly lockedKeys: readonly LockedKey[];
};

export type LockedKey = { readonly path: string; readonly text: string };

/** The values of --identity and --ssh-config. */
export type SshFiles = {
  /** Key files from the command line. If set, no other keys are offered. */
  readonly identityFiles?: readonly string[];
  /** Default: ~/.ssh/config, then /etc/ssh/ssh_config. An explicitly given file must exist. */
  readonly configFile?: string;
};

export type ResolveOptions = SshFiles & {
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly home?: string;
};

/** ssh's default key files, in the order in which ssh tries them. */
const DEFAULT_KEYS = ["id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"];
const MAX_HOPS = 8;

/** Parses "[user@]host[:port]". An IPv6 address with a port is written as "[::1]:22". Throws `invalid_input`. */
export function parseTarget(text: string): {
  readonly user?: string;
  readonly host: string;
  readonly port?: number;
} {
  const withoutScheme = text.replace(/^ssh:\/\//, "");
  const atIndex = withoutScheme.lastIndexOf("@");
  const user = atIndex === -1 ? undefined : withoutScheme.slice(0, atIndex);
  const rest = withoutScheme.slice(atIndex + 1);
  const match =
    /^\[([^\]]+)\](?::(\d{1,5}))?$/.exec(rest) ??
    /^([^:[\]]+)(?::(\d{1,5}))?$/.exec(rest) ??
    /^([0-9a-fA-F:]+)()$/.exec(rest);
  const host = match?.[1];
  const port = match?.[2] === undefined || match[2] === "" ? undefined : Number(match[2]);
  const isValid =
    host !== undefined &&
    !/[\s'"`\\$;/]|^-/.test(host) &&
    user !== "" &&
    (port === undefined || (port > 0 && port < 65_536));
  if (!isValid)
    throw new DavitError("invalid_input", `${JSON.stringify(text)} is not a valid host: write [user@]host[:port]`);
  return { host, ...optionalField("user", user), ...optionalField("port", port) };
}

/** The target or a jump host, with its settings. */
type ResolvedHost = {
  readonly target: SshTarget;
  readonly settings: HostSettings;
  readonly pathContext: PathContext;
};

type ParsedTarget = ReturnType<typeof parseTarget>;

/** Resolves one target. Throws `invalid_input` or `not_supported`. */
export function resolveTarget(text: string, options: ResolveOptions): ResolvedTarget {
  const { resolvedHost, jumpHosts } = resolveHops(text, options);
  const keys = readKeys(options.identityFiles, resolvedHost);
  const agentSocket = agentSocketOf(resolvedHost);
  return {
    ...resolvedHost.target,
    identities: keys.texts,
    identitiesOnly: resolvedHost.settings.identitiesOnly || options.identityFiles !== undefined,
    jump: jumpHosts.map(({ target }) => target),
    knownHosts: [...new Set([...jumpHosts, resolvedHost].flatMap(knownHostsOf))],
    skippedKeyMessages: keys.skipMessages,
    lockedKeys: keys.locked,
    ...optionalField("agentSocket", agentSocket),
  };
}

export function resolveOptionsOf(environment: ResolveOptions["environment"], files: SshFiles = {}): ResolveOptions {
  const home = environment["HOME"];
  return { ...files, environment, ...(home ? { home } : {}) };
}

/**
 * Returns the file and the name under which ssh would save the key of each jump host, and last that of the target.
 * An entry is undefined if the configuration discards keys.
 */
export function placesForHostKeys(
  text: string,
  options: ResolveOptions,
): readonly ({ readonly file: string; readonly address: SshAddress } | undefined)[] {
  const { resolvedHost, jumpHosts } = resolveHops(text, options);
  return [...jumpHosts, resolvedHost].map(({ target, settings, pathContext }) => {
    const file = expandPath(settings.userKnownHostsFiles?.[0] ?? "~/.ssh/known_hosts", pathContext);
    if (file === undefined || isNone(file) || file === "/dev/null") return undefined;
    return { file, address: settings.hostKeyAlias === undefined ? target : { host: settings.hostKeyAlias, port: 22 } };
  });
}

function resolveHops(
  text: string,
  options: ResolveOptions,
): { readonly resolvedHost: ResolvedHost; readonly jumpHosts: readonly ResolvedHost[] } {
  const home = options.home ?? homedir();
  const resolver = new HostResolver(readConfig(options, home), options.environment, home);
  const resolvedHost = resolver.resolveHost(parseTarget(text));
  return { resolvedHost, jumpHosts: resolver.resolveJumpHosts(resolvedHost, 0) };
}

function readConfig(options: ResolveOptions, home: string): readonly ConfigLine[] {
  if (options.configFile !== undefined) return parseConfigLines(readOrThrow(options.configFile), options.configFile);
  return [join(home, ".ssh/config"), "/etc/ssh/ssh_config"].flatMap((file) =>
    existsSync(file) ? prependWildcardHost(parseConfigLines(readOrThrow(file), file), file) : [],
  );
}

/** Prepends `Host *`, so that the last Host block of the previous file does not extend into the next file. */
function prependWildcardHost(lines: readonly ConfigLine[], file: string): readonly ConfigLine[] {
  return [{ keyword: "host", values: ["*"], file, line: 0 }, ...lines];
}

function readOrThrow(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot read ${file}`, { cause });
  }
}

class HostResolver {
  readonly #lines: readonly ConfigLine[];
  readonly #environment: ResolveOptions["environment"];
  readonly #home: string;

  constructor(lines: readonly ConfigLine[], environment: ResolveOptions["environment"], home: string) {
    this.#lines = lines;
    this.#environment = environment;
    this.#home = home;
  }

  resolveHost(parsed: ParsedTarget): ResolvedHost {
    const localUser = userInfo().username;
    const matchCriteria = { host: parsed.host, localUser, ...optionalField("user", parsed.user) };
    const settings = settingsFor(matchCriteria, this.#lines, (pattern, includingFile) =>
      this.#readIncludes(pattern, includingFile),
    );
    const target = {
      user: parsed.user ?? settings.user ?? localUser,
      host: settings.hostName ?? parsed.host,
      port: parsed.port ?? settings.port ?? 22,
    };
    const proxyJump = isNone(settings.proxyJump) ? "" : (settings.proxyJump ?? "");
    const tokens = tokensOf(target, parsed.host, settings.hostKeyAlias, proxyJump);
    return { target, settings, pathContext: { home: this.#home, environment: this.#environment, tokens } };
  }

  /**
   * Resolves the jump hosts. `ProxyJump a,b` connects through `a`, then through `b`. Each jump host is resolved with
   * its own `Host` entries. If the first jump host has jump hosts of its own, they come first.
   */
  resolveJumpHosts({ settings, pathContext }: ResolvedHost, depth: number): readonly ResolvedHost[] {
    if (settings.proxyJump === undefined || isNone(settings.proxyJump)) return [];
    if (depth >= MAX_HOPS)
      throw new DavitError(
        "invalid_input",
        `cannot connect to ${pathContext.tokens["n"]}: its ProxyJump is circular, or has more than ${MAX_HOPS} hosts`,
      );
    return settings.proxyJump.split(",").flatMap((text, index) => {
      const hop = this.resolveHost(parseTarget(expandPath(text.trim(), pathContext) ?? text));
      return [...(index === 0 ? this.resolveJumpHosts(hop, depth + 1) : []), hop];
    });
  }

  #readIncludes(pattern: string, includingFile: string): readonly (readonly ConfigLine[])[] {
    const home = this.#home;
    const base = includingFile.startsWith("/etc/ssh/")
      ? "/etc/ssh"
      : includingFile.startsWith(home)
        ? join(home, ".ssh")
        : dirname(includingFile);
    const path = expandPath(pattern, { home, environment: this.#environment, tokens: {} });
    if (path === undefined) return [];
    const files = globSync(isAbsolute(path) ? path : join(base, path)).toSorted();
    return files.map((file) => parseConfigLines(readOrThrow(file), file));
  }
}

function isNone(value: string | undefined): boolean {
  return value?.toLowerCase() === "none";
}

type KeyFiles = {
  readonly texts: readonly string[];
  readonly skipMessages: readonly string[];
  readonly locked: readonly LockedKey[];
};

function readKeys(explicitFiles: readonly string[] | undefined, { settings, pathContext }: ResolvedHost): KeyFiles {
  const texts: string[] = [];
  const skipMessages: string[] = [];
  const locked: LockedKey[] = [];
  const configuredFiles = settings.identityFiles.filter((file) => !isNone(file));
  const files =
    explicitFiles ??
    (settings.identityFiles.length > 0 ? configuredFiles : DEFAULT_KEYS.map((name) => `~/.ssh/${name}`));
  for (const file of files) {
    const path = expandPath(file, pathContext);
    if (path === undefined) continue;
    if (!existsSync(path) && !existsSync(`${path}.pub`)) {
      if (explicitFiles !== undefined)
        throw new DavitError("invalid_input", `cannot read the SSH key ${path}: there is no such file`);
      continue;
    }
    const text = existsSync(path) ? readOrThrow(path) : "";
    const publicText = existsSync(`${path}.pub`) ? readOrThrow(`${path}.pub`) : "";
    if (isSecurityKey(text) || isSecurityKey(publicText)) {
      skipMessages.push(`${path} needs a security key (FIDO), which davit does not support: name another key`);
      continue;
    }
    if (text !== "" && !isEncrypted(text)) texts.push(text);
    else if (publicText !== "") texts.push(publicText);
    if (!isEncrypted(text)) continue;
    skipMessages.push(`${path} has a passphrase: load it into ssh-agent (ssh-add ${path})`);
    locked.push({ path, text });
  }
  return { texts, skipMessages, locked };
}

/** Detects a FIDO security key by its `sk-` key type, which appears in both the public and the private key file. */
function isSecurityKey(text: string): boolean {
  return /^\s*sk-/.test(text) || /sk-[\w-]+@openssh\.com/.test(decodeOpenSshKey(text)?.toString("latin1") ?? "");
}

/**
 * Whether a private key is encrypted. An encrypted PEM key has an ENCRYPTED header. A key in the OpenSSH format names
 * its cipher at the start (see PROTOCOL.key in the OpenSSH sources).
 */
export function isEncrypted(text: string): boolean {
  if (text.includes("ENCRYPTED")) return true;
  const bytes = decodeOpenSshKey(text);
  const cipherOffset = "openssh-key-v1\0".length + 4;
  return bytes !== undefined && bytes.subarray(cipherOffset, cipherOffset + 4).toString("latin1") !== "none";
}

function decodeOpenSshKey(text: string): Buffer | undefined {
  const body = /-----BEGIN OPENSSH PRIVATE KEY-----([A-Za-z0-9+/=\s]+)-----END/.exec(text)?.[1];
  return body === undefined ? undefined : Buffer.from(body, "base64");
}

function agentSocketOf({ settings, pathContext }: ResolvedHost): string | undefined {
  const setting = settings.identityAgent ?? "SSH_AUTH_SOCK";
  if (isNone(setting)) return undefined;
  const variable = setting === "SSH_AUTH_SOCK" ? setting : /^\$(\w+)$/.exec(setting)?.[1];
  return (variable === undefined ? expandPath(setting, pathContext) : pathContext.environment[variable]) || undefined;
}

function knownHostsOf({ target, settings, pathContext }: ResolvedHost): readonly string[] {
  const userFiles = settings.userKnownHostsFiles ?? ["~/.ssh/known_hosts", "~/.ssh/known_hosts2"];
  const globalFiles = settings.globalKnownHostsFiles ?? ["/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2"];
  const files = [...userFiles, ...globalFiles].flatMap((file) => expandPath(file, pathContext) ?? []);
  const { hostKeyAlias } = settings;
  return files
    .filter((file) => !isNone(file) && existsSync(file))
    .map((file) => readOrThrow(file))
    .flatMap((text) =>
      hostKeyAlias === undefined ? knownHostLinesFor(text, target) : aliasLinesFor(text, hostKeyAlias, target),
    );
}
