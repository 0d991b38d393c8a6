// Defines the flags for a function's files and data, and converts them to Compose keys. Pure.

import { DavitError } from "#core/base/errors.ts";
import { START_AUTO } from "#core/model/functions/function-files.ts";
import { stringFlag } from "../../base/flags.ts";

/** Flags shared with `davit function dev`. */
export const FILE_FLAGS = {
  build: { kind: "boolean", optional: true, withNegated: false, brief: "run the project's build script first" },
  start: stringFlag(
    "COMMAND",
    "start the folder with this file or command. auto: by its start script or framework (default); bundle: bundle it",
  ),
  files: {
    ...stringFlag(
      "PATH",
      "also send this file or folder. auto: only public/ and what the code names (default); none: nothing",
    ),
    variadic: true,
  },
  assets: stringFlag("FOLDER", "serve the files of this folder before the function is called"),
  fallback: stringFlag("PAGE", "serve this page of the assets for paths without a file, such as index.html"),
  data: {
    kind: "boolean",
    optional: true,
    withNegated: false,
    brief: "keep the folder data/ on a volume; the function then has one task",
  },
} as const;

export const BACKUP_FLAGS = {
  backup: stringFlag("REPOSITORY", "back up the data there, such as n2:/srv/backups"),
  backupSchedule: stringFlag("CRON", 'when to back up the data (default: "0 3 * * *", in UTC)'),
} as const;

export type FileFlags = {
  readonly build?: boolean;
  readonly start?: string;
  /** Does not come from the user. It means that the deployed version is bundled. */
  readonly staysBundled?: boolean;
  /**
   * An empty list does not come from the user. It means that the deployed version has no files, and that the new
   * version gets none either.
   */
  readonly files?: readonly string[];
  readonly assets?: string;
  readonly fallback?: string;
  readonly data?: boolean;
  readonly backup?: string;
  readonly backupSchedule?: string;
};

const VOLUME_KEY = "data";
const DEFAULT_BACKUP_SCHEDULE = "0 3 * * *";

/** Maps keys of the generated service to the flags that set them. */
export const FILE_FLAG_BY_KEY = {
  "x-davit.function.assets.fallback": "--fallback",
  "x-davit.function.assets": "--assets",
  "x-davit.function.data": "--data",
  "x-davit.backup.schedule": "--backup-schedule",
  "x-davit.backup": "--backup",
} as const;

/** Returns the keys for `x-davit.function`. Throws `invalid_input`. */
export function functionFileKeys({ files = ["auto"], assets, fallback, data, start, staysBundled }: FileFlags): object {
  if (files.includes("none") && files.length > 1)
    throw new DavitError("invalid_input", "--files none cannot be combined with other --files", {
      hint: "to send the paths that you name, leave out --files none",
    });
  return {
    start: start ?? (staysBundled === true || files.includes("none") ? undefined : START_AUTO),
    files: files.length === 0 ? undefined : !files.includes("none") && files.filter((path) => path !== "auto"),
    assets: (assets ?? fallback) === undefined ? undefined : { folder: assets, fallback },
    data: data === true ? VOLUME_KEY : undefined,
  };
}

/** Returns the top-level `volumes`. Throws `invalid_input`. */
export function dataVolumes({ data, backup: repository, backupSchedule }: FileFlags): object | undefined {
  if (backupSchedule !== undefined && repository === undefined)
    throw new DavitError("invalid_input", "--backup-schedule needs --backup");
  if (repository !== undefined && data !== true) throw new DavitError("invalid_input", "--backup needs --data");
  const backup = { repository, schedule: backupSchedule ?? DEFAULT_BACKUP_SCHEDULE };
  return data === true ? { [VOLUME_KEY]: repository === undefined ? {} : { "x-davit": { backup } } } : undefined;
}
