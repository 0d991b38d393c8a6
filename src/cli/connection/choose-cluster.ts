// Decides which cluster a command acts on. A context is a saved name for a cluster. In order of precedence, the sources
// are flags, environment variables, the context named in the Compose file, and `davit context use`. If a flag or
// variable selects a different cluster than the Compose file, the command fails. Pure.

import { DavitError } from "#core/base/errors.ts";
import type { SshFiles } from "#ssh/config/resolve.ts";
import { DEFAULT_CONTEXT, type Environment, type SavedContexts } from "./saved-contexts.ts";

/** The values of --host and --context. */
export type ClusterFlags = { readonly host?: string | undefined; readonly contextName?: string | undefined };

export type Cluster = {
  /** The coordinator's address. Absent for the coordinator on this machine. */
  readonly host?: string;
  /** The name of the context that chose the cluster, if one did. */
  readonly name?: string;
  readonly token?: string;
  readonly sshFiles?: SshFiles;
};

export type ClusterInput = {
  readonly flags: ClusterFlags;
  readonly env: Environment;
  /** The value of `x-davit.context` in the command's Compose file. */
  readonly composeFileContext: string | undefined;
  /**
   * The value of `x-davit.context` in the current folder's Compose file, for commands that do not otherwise use that
   * file. This value overrides `davit context use`. `--host`, `--context`, `DAVIT_HOST` and `DAVIT_CONTEXT` override
   * this value, but they do not override `composeFileContext`.
   */
  readonly currentFolderContext?: string | undefined;
  /**
   * Reads the saved contexts. Called only if a context is needed, so that --host works even if the contexts file is
   * damaged.
   */
  readonly readSavedContexts: () => SavedContexts;
};

/** `origin` is the flag or variable that named the cluster. */
type ExplicitChoice = { readonly origin: string; readonly cluster: Cluster };

/** Throws `invalid_input` if the inputs name different clusters, and `not_found` for an unknown context. */
export function chooseCluster(input: ClusterInput): Cluster {
  const { env, composeFileContext, readSavedContexts } = input;
  const explicit =
    explicitChoice(input, ["--host", input.flags.host], ["--context", input.flags.contextName]) ??
    explicitChoice(input, ["DAVIT_HOST", env["DAVIT_HOST"]], ["DAVIT_CONTEXT", env["DAVIT_CONTEXT"]]);
  if (composeFileContext !== undefined) {
    const composeFileCluster = findContext(readSavedContexts(), composeFileContext, "the Compose file");
    if (explicit === undefined || isSameCluster(explicit.cluster, composeFileCluster)) return composeFileCluster;
    throw new DavitError(
      "invalid_input",
      `the Compose file is for the context ${composeFileContext}, but ${explicit.origin} chooses ${describeCluster(explicit.cluster)}`,
      { hint: `leave out ${explicit.origin}, or change x-davit.context in the file. Nothing was changed` },
    );
  }
  if (explicit !== undefined) return explicit.cluster;
  if (input.currentFolderContext !== undefined)
    return findContext(readSavedContexts(), input.currentFolderContext, "the Compose file");
  // DAVIT_DATA_DIR selects a coordinator on this machine.
  if (env["DAVIT_DATA_DIR"]) return {};
  const saved = readSavedContexts();
  return findContext(saved, saved.current ?? DEFAULT_CONTEXT, "`davit context use`");
}

type FlagOrVariable = readonly [origin: string, value: string | undefined];

function explicitChoice(
  { readSavedContexts }: ClusterInput,
  [hostOrigin, host]: FlagOrVariable,
  [nameOrigin, name]: FlagOrVariable,
): ExplicitChoice | undefined {
  if (!name) return host ? { origin: hostOrigin, cluster: { host } } : undefined;
  const cluster = findContext(readSavedContexts(), name, nameOrigin);
  if (host && !isSameCluster({ host }, cluster))
    throw new DavitError(
      "invalid_input",
      `${hostOrigin} chooses ${host}, but ${nameOrigin} chooses ${describeCluster(cluster)}`,
      { hint: "use only one of them" },
    );
  return { origin: nameOrigin, cluster };
}

/** Looks up a context by name, or throws `not_found`. `origin` is the source of the name, for the error message. */
export function findContext({ contexts }: SavedContexts, name: string, origin: string): Cluster {
  const context = contexts.find((candidate) => candidate.name === name);
  if (context !== undefined) return context;
  if (name === DEFAULT_CONTEXT) return {};
  const names = [...new Set([DEFAULT_CONTEXT, ...contexts.map((other) => other.name)])].join(", ");
  throw new DavitError("not_found", `${origin} names the context '${name}', but this machine has only: ${names}`, {
    hint: `add it: \`davit context add ${name} ssh://user@host\``,
  });
}

/** One common SSH address is enough, because a context gains and loses the standby's by itself. */
export function isSameCluster(a: Cluster, b: Cluster): boolean {
  const sshUrlsOf = ({ host = "" }: Cluster): readonly string[] =>
    host.split(",").flatMap((url) => /^\s*(ssh:\/\/.*?)\/?\s*$/.exec(url)?.[1] ?? []);
  return (
    a.host?.replace(/\/$/, "") === b.host?.replace(/\/$/, "") || sshUrlsOf(a).some((url) => sshUrlsOf(b).includes(url))
  );
}

/** Formats a cluster for messages, for example "production (ssh://root@example.com)". */
export function describeCluster({ name, host = "the coordinator on this machine" }: Cluster): string {
  return name === undefined ? host : `${name} (${host})`;
}

/**
 * True if the cluster is named or remote. The user may then have several clusters, so plans and confirmation prompts
 * should name the cluster.
 */
export function isNamedOrRemote({ name, host = "" }: Cluster): boolean {
  return name !== undefined || /^(?:ssh|ssh\+token|https?):\/\//.test(host);
}
