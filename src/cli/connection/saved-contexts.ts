// Reads and writes the user's contexts: the names that `davit context add` has given to clusters. They are stored in
// contexts.json in the user's configuration folder. Only the user can read that file, because it may contain tokens.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { renameDurably } from "#disk/sync.ts";
import type { SshFiles } from "#ssh/config/resolve.ts";
import { ACCESS_FOLDER_VARIABLE } from "./access-folder.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export type SavedContext = {
  readonly name: string;
  readonly host: string;
  readonly token?: string;
  /** The files with which `davit init` has logged in. */
  readonly sshFiles?: SshFiles;
  /** Lets `davit init` recognise the cluster at a new address. */
  readonly clusterId?: string;
  /** The address of a coordinator at which this machine could not log in. Later commands do not try it again. */
  readonly unreachable?: string;
};

/** `current` is the context that `davit context use` has chosen. */
export type SavedContexts = { readonly current?: string; readonly contexts: readonly SavedContext[] };

/** The context that needs no choice. It is the coordinator on this machine, unless `davit init` has saved it. */
export const DEFAULT_CONTEXT = "default";

function contextsPath({
  XDG_CONFIG_HOME,
  HOME,
  [ACCESS_FOLDER_VARIABLE]: accessFolder,
}: Environment): string | undefined {
  if (accessFolder) return join(accessFolder, "contexts.json");
  const folder = XDG_CONFIG_HOME || (HOME && join(HOME, ".config"));
  return folder ? join(folder, "davit", "contexts.json") : undefined;
}

/** Throws `invalid_input` if the file exists but cannot be used. */
export function readContexts(env: Environment): SavedContexts {
  const path = contextsPath(env);
  if (path === undefined) return { contexts: [] };
  try {
    const saved: unknown = JSON.parse(readFileSync(path, "utf8").replace(/^\uFEFF/, ""));
    if (isSavedContexts(saved)) return saved;
    throw new Error("it has no list of contexts with a name and a host");
  } catch (cause) {
    if (["ENOENT", "ENOTDIR"].includes((cause as NodeJS.ErrnoException).code ?? "")) return { contexts: [] };
    throw new DavitError("invalid_input", `cannot read ${path}: ${reasonOf(cause)}`, {
      hint: "correct the file, or delete it and add the contexts again. --host works without it",
      cause,
    });
  }
}

/** Replaces the file atomically, so that the previous contexts survive an interrupted command. */
export function writeContexts(env: Environment, saved: SavedContexts): void {
  const path = contextsPath(env);
  if (path === undefined)
    throw new DavitError("invalid_input", "cannot save the contexts: HOME is not set", {
      hint: "set HOME or XDG_CONFIG_HOME",
    });
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    const temporaryPath = `${path}.${process.pid}`;
    writeFileSync(temporaryPath, `${JSON.stringify(saved, undefined, 2)}\n`, { mode: 0o600 });
    renameDurably(temporaryPath, path);
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot write ${path}: ${reasonOf(cause)}`, {
      hint: "check the folder's permissions and free space, or set XDG_CONFIG_HOME to another folder",
      cause,
    });
  }
}

function isSavedContexts(value: unknown): value is SavedContexts {
  const { current, contexts } = (value ?? {}) as { readonly current?: unknown; readonly contexts?: unknown };
  return isOptionalText(current) && Array.isArray(contexts) && contexts.every(isSavedContext);
}

function isSavedContext(value: unknown): boolean {
  const { name, host, token, sshFiles } = (value ?? {}) as Partial<Record<keyof SavedContext, unknown>>;
  const { configFile, identityFiles = [] } = (sshFiles ?? {}) as Partial<Record<keyof SshFiles, unknown>>;
  return (
    typeof name === "string" &&
    typeof host === "string" &&
    Array.isArray(identityFiles) &&
    [token, configFile, ...identityFiles].every(isOptionalText)
  );
}

function isOptionalText(value: unknown): boolean {
  return value === undefined || typeof value === "string";
}
