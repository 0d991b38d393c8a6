// Parses an OpenSSH client configuration (ssh_config(5)) and resolves it for one host, for machines on which ssh cannot
// be asked. As in ssh, the first value wins, except that key and certificate files accumulate. If an unsupported
// directive would affect the result, an error with its line number is thrown.

import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { matchesPatterns } from "./patterns.ts";

export type ConfigLine = {
  readonly keyword: string;
  readonly values: readonly string[];
  readonly file: string;
  readonly line: number;
};

/** The settings for one host, named as in ssh_config. Paths are not expanded yet. */
export type HostSettings = {
  readonly hostName?: string;
  /** The name under which the host's key is listed in known_hosts. */
  readonly hostKeyAlias?: string;
  readonly user?: string;
  readonly port?: number;
  readonly identityFiles: readonly string[];
  readonly certificateFiles: readonly string[];
  readonly identitiesOnly: boolean;
  readonly identityAgent?: string;
  /** "none", or the list of jump hosts as written in the file. */
  readonly proxyJump?: string;
  readonly proxyCommand?: string;
  readonly proxyUseFdpass: boolean;
  readonly pkcs11Provider?: string;
  readonly userKnownHostsFiles?: readonly string[];
  readonly globalKnownHostsFiles?: readonly string[];
};

/** Splits each line into a keyword and values. Quoted values may contain spaces, and `=` may follow the keyword. */
export function parseConfigLines(text: string, file: string): readonly ConfigLine[] {
  return text.split("\n").flatMap((raw, index) => {
    const line = raw.trim();
    if (line === "" || line.startsWith("#")) return [];
    const match = /^([A-Za-z0-9]+)(?:\s*=\s*|\s+)(.*)$/.exec(line);
    const keyword = (match?.[1] ?? line).toLowerCase();
    const rest = match?.[2] ?? "";
    return [{ keyword, values: keyword === "proxycommand" ? [rest] : splitWords(rest), file, line: index + 1 }];
  });
}

/** Splits as OpenSSH does. A backslash protects only a quote, a backslash, or a space outside of quotes. */
function splitWords(text: string): readonly string[] {
  const words = text.match(/(?:\\["'\\ ]|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^ \t])+/g) ?? [];
  const commentIndex = words.findIndex((word) => word.startsWith("#"));
  return (commentIndex === -1 ? words : words.slice(0, commentIndex)).map((word) =>
    word.replaceAll(/\\["'\\ ]|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'/g, (part) =>
      part.startsWith("\\") ? part.slice(1) : part.slice(1, -1).replaceAll(/\\(["'\\])/g, "$1"),
    ),
  );
}

/** Returns the parsed lines of each file that matches an Include pattern. The caller does the file access. */
export type IncludeReader = (pattern: string, includingFile: string) => readonly (readonly ConfigLine[])[];

const MAX_INCLUDE_DEPTH = 16;

/**
 * The connection whose settings are resolved. `host` is the name as the user typed it. `Match` lines can test `user`
 * and `localUser`.
 */
export type ConnectionParams = { readonly host: string; readonly user?: string; readonly localUser: string };

/**
 * Resolves the settings for a host. Throws `not_supported` or `invalid_input`, with the file and line in the message.
 */
export function settingsFor(
  connection: ConnectionParams,
  lines: readonly ConfigLine[],
  include: IncludeReader,
): HostSettings {
  const collector = new SettingsCollector(connection, include);
  collector.read(lines, 0, true);
  if (collector.beginFinalPass()) collector.read(lines, 0, true);
  return collector.settings();
}

/**
 * Whether the current `Host` or `Match` block applies to the connection.
 * An error value means that the answer depends on an unsupported Match criterion.
 * The error is thrown only if the block has a setting that would affect the result.
 */
type BlockApplies = boolean | DavitError;

class SettingsCollector {
  readonly #connection: ConnectionParams;
  readonly #readInclude: IncludeReader;
  readonly #values = new Map<string, readonly string[]>();
  /** The name that Host patterns are matched against: the name as typed, or the resolved HostName in the final pass. */
  #hostToMatch: string;
  #isFinalPass = false;
  #needsFinalPass = false;

  constructor(connection: ConnectionParams, include: IncludeReader) {
    this.#connection = connection;
    this.#hostToMatch = connection.host;
    this.#readInclude = include;
  }

  /**
   * Prepares the second pass over the file and returns whether it is needed. `Match final`, which is standard on Red
   * Hat systems, requests that pass once the real host name is known.
   */
  beginFinalPass(): boolean {
    this.#hostToMatch = this.#hostName();
    this.#isFinalPass = true;
    return this.#needsFinalPass;
  }

  read(lines: readonly ConfigLine[], depth: number, parentActive: BlockApplies): void {
    if (depth > MAX_INCLUDE_DEPTH) throw configError(lines[0], "Include is nested too deeply");
    let active = parentActive;
    for (const line of lines) {
      if (line.keyword === "host") active = matchesPatterns(line.values, this.#hostToMatch) && parentActive;
      else if (line.keyword === "match") active = bothApply(parentActive, this.#evaluateMatch(line));
      else if (line.keyword === "include") {
        for (const pattern of line.values)
          for (const file of this.#readInclude(pattern, line.file)) this.read(file, depth + 1, active);
      } else if (active !== false) this.#applyLine(line, active);
    }
  }

  #evaluateMatch(line: ConfigLine): BlockApplies {
    const words = [...line.values];
    let matched: BlockApplies = true;
    while (words.length > 0) {
      const [, negation = "", criterion = "", inlineArgument] =
        /^(!?)([^=]*)(?:=(.*))?$/.exec(words.shift() ?? "") ?? [];
      const name = criterion.toLowerCase();
      const argument = CRITERIA_WITHOUT_ARGUMENT.has(name) ? "" : (inlineArgument ?? words.shift() ?? "");
      const result = this.#evaluateCriterion(name, argument, line);
      matched = bothApply(matched, typeof result === "boolean" ? result === (negation === "") : result);
    }
    return matched;
  }

  #evaluateCriterion(criterion: string, argument: string, line: ConfigLine): BlockApplies {
    const { host, user, localUser } = this.#connection;
    const patterns = argument.split(",");
    switch (criterion) {
      case "all":
        return true;
      case "final":
        this.#needsFinalPass = true;
        return this.#isFinalPass;
      case "canonical":
        return this.#isFinalPass;
      case "host":
        return matchesPatterns(patterns, this.#hostName());
      case "originalhost":
        return matchesPatterns(patterns, host);
      case "user":
        return matchesPatterns(patterns, user ?? this.#values.get("user")?.[0] ?? localUser);
      case "localuser":
        return matchesPatterns(patterns, localUser);
      default:
        return configError(
          line,
          `Match ${criterion} is not supported`,
          "make `ssh -G HOST` work, so that OpenSSH reads the file. Or name a file without this line, with --ssh-config FILE if the command has that flag",
        );
    }
  }

  #applyLine(line: ConfigLine, active: true | DavitError): void {
    const { keyword, values } = line;
    const [first] = values;
    const isList = keyword === "identityfile" || keyword === "certificatefile";
    // As in ssh, only the first of ProxyCommand and ProxyJump applies, even if its value is `none`.
    const rivals = /^proxy(command|jump)$/.test(keyword) ? ["proxycommand", "proxyjump"] : [keyword];
    if (!isList && (!SUPPORTED_KEYWORDS.has(keyword) || rivals.some((rival) => this.#values.has(rival)))) return;
    // A login may work without these.
    if (active !== true && ["certificatefile", "pkcs11provider", "proxyusefdpass"].includes(keyword)) return;
    if (active !== true) throw active;
    if (first === undefined) throw configError(line, `${line.keyword} has no value`);
    if (keyword === "port" && !/^\d{1,5}$/.test(first)) throw configError(line, `Port ${first} is not a port`);
    this.#values.set(keyword, isList ? [...new Set([...(this.#values.get(keyword) ?? []), first])] : values);
  }

  #hostName(): string {
    const { host } = this.#connection;
    const name = this.#values.get("hostname")?.[0];
    return name === undefined ? host : name.replaceAll(/%([h%])/g, (_, letter) => (letter === "h" ? host : "%"));
  }

  settings(): HostSettings {
    const firstValue = (keyword: string): string | undefined => this.#values.get(keyword)?.[0];
    const hostKeyAlias = firstValue("hostkeyalias");
    const user = firstValue("user");
    const port = firstValue("port");
    const identityAgent = firstValue("identityagent");
    const proxyJump = this.#values.get("proxyjump")?.join(",");
    const userKnownHostsFiles = this.#values.get("userknownhostsfile");
    const globalKnownHostsFiles = this.#values.get("globalknownhostsfile");
    return {
      identityFiles: this.#values.get("identityfile") ?? [],
      certificateFiles: this.#values.get("certificatefile") ?? [],
      identitiesOnly: firstValue("identitiesonly")?.toLowerCase() === "yes",
      ...(firstValue("hostname") === undefined ? {} : { hostName: this.#hostName() }),
      ...optionalField("hostKeyAlias", hostKeyAlias),
      ...optionalField("user", user),
      ...(port === undefined ? {} : { port: Number(port) }),
      ...optionalField("identityAgent", identityAgent),
      proxyUseFdpass: firstValue("proxyusefdpass")?.toLowerCase() === "yes",
      ...optionalField("pkcs11Provider", firstValue("pkcs11provider")),
      ...optionalField("proxyJump", proxyJump),
      ...optionalField("proxyCommand", firstValue("proxycommand")),
      ...optionalField("userKnownHostsFiles", userKnownHostsFiles),
      ...optionalField("globalKnownHostsFiles", globalKnownHostsFiles),
    };
  }
}

/** Match criteria that take no argument. */
const CRITERIA_WITHOUT_ARGUMENT = new Set(["all", "final", "canonical"]);

function bothApply(left: BlockApplies, right: BlockApplies): BlockApplies {
  if (left === false || right === false) return false;
  return left === true ? right : left;
}

const SUPPORTED_KEYWORDS = new Set([
  "hostname",
  "hostkeyalias",
  "user",
  "port",
  "identityfile",
  "identitiesonly",
  "identityagent",
  "proxyjump",
  "proxycommand",
  "proxyusefdpass",
  "pkcs11provider",
  "userknownhostsfile",
  "globalknownhostsfile",
]);

function configError(line: ConfigLine | undefined, message: string, hint?: string): DavitError {
  const location = line === undefined ? "" : `${line.file}:${line.line}: `;
  return new DavitError(
    hint === undefined ? "invalid_input" : "not_supported",
    `cannot read the SSH configuration: ${location}${message}`,
    optionalField("hint", hint),
  );
}

export function isNone(value: string | undefined): boolean {
  return value?.toLowerCase() === "none";
}
