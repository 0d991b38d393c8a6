// Resolves a target that the user typed ("admin@web-1", "10.0.0.11:2222") to the host, port, user, keys, jump hosts and
// known_hosts lines needed to connect. Reads the user's SSH files. Does not import ssh2, so that the CLI starts
// quickly.

import { existsSync, globSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { SshAddress } from "#core/model/records.ts";
import { readOrThrow } from "../base/local-file.ts";
import type { SshTarget } from "../base/target.ts";
import { type KeyFiles, readKeys } from "./key-files.ts";
import { aliasLinesFor, knownHostLinesFor } from "./known-hosts.ts";
import { askOpenSsh, SYSTEM_CONFIG } from "./openssh.ts";
import { type ConfigLine, type HostSettings, isNone, parseConfigLines, settingsFor } from "./parse.ts";
import { expandPath, isPlainName, localUserName, type PathContext, tokensOf } from "./tokens.ts";

export type { LockedKey } from "./key-files.ts";

type HostLogin = SshTarget &
  KeyFiles & {
    readonly agentSocket?: string;
    readonly identitiesOnly: boolean;
    readonly knownHosts: readonly string[];
  };

/** The login as the coordinator takes it: one set of keys for all hops. */
export type ResolvedTarget = HostLogin & { readonly jump: readonly SshTarget[] };

export type UserHop = HostLogin & { readonly proxyCommand?: string };

/** The way from this machine to a host. Each hop has its own keys and agent. */
export type UserRoute = { readonly jumps: readonly UserHop[]; readonly target: UserHop };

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

const MAX_HOPS = 8;
const PROXY_COMMAND_NOTE =
  "your ProxyCommand runs only on this machine: give the host an address that the coordinator reaches, or use ProxyJump";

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
  const { jumps, target } = resolveRoute(text, options);
  const { proxyCommand: _onlyOnThisMachine, ...login } = target;
  const hops = [...jumps, target];
  return {
    ...login,
    jump: jumps.map(({ user, host, port }) => ({ user, host, port })),
    knownHosts: [...new Set(hops.flatMap((hop) => hop.knownHosts))],
    skippedKeyMessages: [
      ...new Set(hops.flatMap((hop) => hop.skippedKeyMessages)),
      ...(hops[0]?.proxyCommand === undefined ? [] : [PROXY_COMMAND_NOTE]),
    ],
    lockedKeys: [...new Map(hops.flatMap((hop) => hop.lockedKeys).map((key) => [key.path, key])).values()],
  };
}

/** Throws like `resolveTarget`. */
export function resolveRoute(text: string, options: ResolveOptions): UserRoute {
  const { resolvedHost, jumpHosts } = resolveHops(text, options);
  const toHop = (host: ResolvedHost): UserHop => ({
    ...host.target,
    ...readKeys(options.identityFiles, host.settings, host.pathContext),
    identitiesOnly: host.settings.identitiesOnly || options.identityFiles !== undefined,
    knownHosts: knownHostsOf(host),
    ...optionalField("agentSocket", agentSocketOf(host)),
    ...optionalField("proxyCommand", proxyCommandOf(host)),
  });
  return { jumps: jumpHosts.map(toHop), target: toHop(resolvedHost) };
}

/** A target can come from a project's file, so its names must mean nothing to the shell. */
function proxyCommandOf({
  settings: { proxyCommand, proxyUseFdpass },
  pathContext: { tokens },
}: ResolvedHost): string | undefined {
  if (proxyCommand === undefined || isNone(proxyCommand)) return undefined;
  if (proxyUseFdpass)
    throw new DavitError("not_supported", `cannot connect to ${tokens["n"]}: davit does not support ProxyUseFdpass`, {
      hint: "use the host's own address, or a ProxyCommand that relays standard input and output",
    });
  return proxyCommand.replaceAll(/%([%hknpr])/g, (_token, letter: string) => {
    const value = tokens[letter] ?? "";
    if (isPlainName(value)) return value;
    throw new DavitError("invalid_input", `cannot pass ${JSON.stringify(value)} to a ProxyCommand`, {
      hint: "use a name without special characters",
    });
  });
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
  const resolver = new HostResolver(options);
  const resolvedHost = resolver.resolveHost(parseTarget(text));
  return { resolvedHost, jumpHosts: resolver.resolveJumpHosts(resolvedHost, 0) };
}

function readConfig(options: ResolveOptions, home: string): readonly ConfigLine[] {
  if (options.configFile !== undefined) return parseConfigLines(readOrThrow(options.configFile), options.configFile);
  return [join(home, ".ssh/config"), SYSTEM_CONFIG].flatMap((file) =>
    existsSync(file) ? prependWildcardHost(parseConfigLines(readOrThrow(file), file), file) : [],
  );
}

/** Prepends `Host *`, so that the last Host block of the previous file does not extend into the next file. */
function prependWildcardHost(lines: readonly ConfigLine[], file: string): readonly ConfigLine[] {
  return [{ keyword: "host", values: ["*"], file, line: 0 }, ...lines];
}

class HostResolver {
  readonly #options: ResolveOptions;
  readonly #environment: ResolveOptions["environment"];
  readonly #home: string;

  constructor(options: ResolveOptions) {
    this.#options = options;
    this.#environment = options.environment;
    this.#home = options.home ?? homedir();
  }

  resolveHost(parsed: ParsedTarget): ResolvedHost {
    const localUser = localUserName();
    const settings = this.#settingsOf(parsed, localUser);
    // ssh prints names in lower case, but a node's address is stored as it was typed.
    const hostName = settings.hostName === parsed.host.toLowerCase() ? undefined : settings.hostName;
    const target = {
      user: parsed.user ?? settings.user ?? localUser,
      host: hostName ?? parsed.host,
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

  /** Asks OpenSSH. If that is missing or fails, davit reads the files itself. */
  #settingsOf(parsed: ParsedTarget, localUser: string): HostSettings {
    const read = (lines: readonly ConfigLine[]): HostSettings =>
      settingsFor({ ...parsed, localUser }, lines, (pattern, file) => this.#readIncludes(pattern, file));
    const lines = readConfig(this.#options, this.#home);
    if (lines.some((line) => this.#includesNeighbour(line))) return read(lines);
    try {
      return read(askOpenSsh(parsed, { ...this.#options, home: this.#home }));
    } catch (sshFailure) {
      try {
        return read(lines);
      } catch (cause) {
        if (!(cause instanceof DavitError)) throw cause;
        const details = [{ message: reasonOf(sshFailure) }];
        throw new DavitError(cause.code, cause.message, { details, cause, ...optionalField("hint", cause.hint) });
      }
    }
  }

  /** A file of --ssh-config outside of the home folder may include one beside it. ssh would look only in ~/.ssh. */
  #includesNeighbour({ keyword, values, file }: ConfigLine): boolean {
    if (keyword !== "include" || file !== this.#options.configFile || file.startsWith(this.#home)) return false;
    return values.some((pattern) => !/^[/~]/.test(pattern) && this.#readIncludes(pattern, file).length > 0);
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
