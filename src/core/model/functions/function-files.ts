// Defines where a serverless function finds its files and its data, for the CLI, the agent and the runtime. Pure.

import { isServerlessFunction, RUNTIME_PATH, RUNTIME_SUBCOMMAND } from "./function.ts";

/** The path in the container of the files that are deployed with the function's code. */
export const FILES_FOLDER = "/function-files";
/** The path of the previous version's files, if the function has assets. */
export const PREVIOUS_FILES_FOLDER = "/function-previous-files";
/** The mount's name if the project's folder itself is sent. It is in deployed specifications, so it must not change. */
export const WHOLE_FOLDER = "the whole folder";
/** The path of the data volume in the container. */
export const DATA_FOLDER = "/data";
/** The name of the link from the function's working directory to its data volume. */
export const DATA_LINK = "data";

/**
 * The subfolder of the data volume that can serve as the working directory. Its name has no leading dot, because
 * Express refuses to serve paths with a hidden folder.
 */
export const WORKING_DIRECTORY = "davit-working-directory";
/** The subfolder of the deployed files that has the npm packages, if they are not bundled. */
export const PACKAGES_FOLDER = "node_modules";

/** The values of `x-davit.function.start` that are no command: davit finds the start, or bundles the folder. */
export const START_AUTO = "auto";
export const START_BUNDLE = "bundle";

/** Environment variables that configure the runtime. */
export const FILE_VARIABLES = {
  files: "DAVIT_FUNCTION_FILES",
  /** The folder that the runtime serves, relative to the files. */
  assets: "DAVIT_FUNCTION_ASSETS",
  /** The page for paths without a file, relative to the assets. */
  fallback: "DAVIT_FUNCTION_FALLBACK",
  data: "DAVIT_FUNCTION_DATA",
  /** Set if the working directory is on the data volume, because the program also writes outside `data`. */
  writesAnywhere: "DAVIT_FUNCTION_WRITES_ANYWHERE",
  /** Set if the project's folder is sent as it is: `auto`, or the command that the user has given. */
  start: "DAVIT_FUNCTION_START",
  /** Tells a command line of the previous release to leave out the files that Git ignores. */
  omitsIgnored: "DAVIT_FUNCTION_OMITS_IGNORED",
  /** The HashedAssets of a framework's server, as JSON. */
  hashedAssets: "DAVIT_FUNCTION_HASHED_ASSETS",
} as const;

/** Public files whose names change with their contents. `folder` is relative to the files. `urlPath` ends in a slash. */
export type HashedAssets = { readonly folder: string; readonly urlPath: string };

/** The subfolder of the data volume with consistent copies of its SQLite files. It exists while a backup runs. */
export const SNAPSHOT_FOLDER = ".davit-snapshot";
/** The snapshot has this name while it is incomplete or outdated. The runtime deletes that folder. */
export const UNFINISHED_SNAPSHOT_FOLDER = `${SNAPSHOT_FOLDER}.new`;
/** With one of these arguments instead of a bundle's folder, the runtime only creates or removes the snapshot. */
export const SNAPSHOT_ARGUMENTS = { before: "--create-snapshot", after: "--remove-snapshot" } as const;

export function snapshotCommand(step: keyof typeof SNAPSHOT_ARGUMENTS): readonly string[] {
  return [RUNTIME_PATH, RUNTIME_SUBCOMMAND, SNAPSHOT_ARGUMENTS[step]];
}

type Container = { readonly image: string; readonly env: Readonly<Record<string, string>> };

/** Whether the container is a function that has files or data. */
export function functionHas(container: Container, what: "files" | "data"): boolean {
  return isServerlessFunction(container) && container.env[FILE_VARIABLES[what]] !== undefined;
}
