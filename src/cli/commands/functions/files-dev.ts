// Gives `davit function dev` a read-only copy of the project files that a deployment would upload. So a file that would
// not be uploaded is missing here too, and the function cannot change the project. In place of a data volume, the
// function uses the project's folder `data`.

import { chmodSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { FunctionProject } from "#compose/x-davit/function-files.ts";
import type { Bundle } from "#compose/x-davit/function.ts";
import { DATA_FOLDER, DATA_LINK, FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import { isInPackage } from "#function-build/packages-rules.ts";

type Variables = Readonly<Record<string, string>>;

/**
 * Returns the bundled code that the function would get in the cluster. `env` shows whether the function has uploaded
 * files or a data volume, in which case the code may be bundled differently.
 */
export function codeOf(bundle: Bundle | undefined, env: Variables): Bundle["files"] {
  const hasFilesOrData = FILE_VARIABLES.files in env || FILE_VARIABLES.data in env;
  return (hasFilesOrData ? bundle?.project?.collectedCode() : bundle?.files) ?? new Map();
}

export class LocalFiles {
  readonly #folder: string;
  #entries: readonly LocalEntry[] = [];
  #copiedEntries: readonly LocalEntry[] = [];
  #caches: readonly string[] = [];
  #root = "";

  /** `folder` is the place for the copy. */
  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Remembers which files to copy, after the function has loaded successfully. Returns the paths to watch. */
  update(project: FunctionProject | undefined): readonly string[] {
    this.#entries = project?.collectedEntries() ?? [];
    this.#caches = project?.asIs?.caches ?? [];
    this.#root = project?.root ?? "";
    return [
      this.#root,
      ...this.#entries.flatMap(({ source }) => (source === undefined || isInPackage(source) ? [] : source)),
    ];
  }

  /** Copies the files. Returns the variables with this machine's paths in the place of the container's. */
  prepare(env: ContainerSpec["env"]): Variables {
    this.remove();
    for (const entry of this.#entries.toSorted((a, b) => a.path.length - b.path.length)) {
      const path = join(this.#folder, entry.path);
      if (entry.kind === "directory") mkdirSync(path, { recursive: true });
      else if (entry.kind === "file") writeFileSync(path, entry.read(), { mode: entry.mode });
      else symlinkSync(entry.to === DATA_FOLDER ? join(this.#root, DATA_LINK) : entry.to, path);
    }
    this.#copiedEntries = this.#entries;
    this.#setDirectoryModes(0o555);
    const files = env[FILE_VARIABLES.files] === undefined ? {} : { [FILE_VARIABLES.files]: this.#folder };
    if (env[FILE_VARIABLES.data] === undefined) return { ...env, ...files };
    const data = join(this.#root, DATA_LINK);
    mkdirSync(data, { recursive: true });
    return {
      ...env,
      ...files,
      [FILE_VARIABLES.data]: data,
      ...(env["DATA_DIR"] === DATA_FOLDER ? { DATA_DIR: data } : {}),
    };
  }

  remove(): void {
    this.#setDirectoryModes(0o755);
    this.#copiedEntries = [];
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #setDirectoryModes(mode: number): void {
    for (const { kind, path } of this.#copiedEntries)
      if (kind === "directory" && !this.#caches.includes(path)) chmodSync(join(this.#folder, path), mode);
  }
}
