// Keeps one folder for each start of a program (a task that systemd runs on the host). The folder is named after the
// holder, the container that provides the program's address and log. It has all that is needed to start the program and
// to run commands beside it, also after a restart of the agent. Only root can enter the folder.

import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import type { ContainerSpec, ResourceSpec } from "#core/model/services/service-spec.ts";
import { replaceFile } from "#disk/replace-file.ts";
import type { HostPathsByTarget } from "#ports/container-engine.ts";
import type { ProgramUnit } from "./units.ts";

type Records = {
  /** Written before the holder is created. */
  readonly task: {
    readonly container: ContainerSpec;
    readonly resources: ResourceSpec;
    readonly hostPaths: HostPathsByTarget;
    readonly uid: number;
    readonly isConfined?: true | undefined;
  };
  /** Written when the program's files are ready, before its supervisor starts. */
  readonly prepared: ProgramUnit;
  /** Written when the program has started. `pid` is absent if it had already ended by then. */
  readonly started: { readonly unit: ProgramUnit; readonly pid?: number; readonly atMs: number };
};

export type ProgramTask = Records["task"];

export class ProgramFolders {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  path(name: string): string {
    return `${this.#root}/${name}`;
  }

  async list(): Promise<readonly string[]> {
    return existsSync(this.#root) ? await readdir(this.#root) : [];
  }

  has(name: string, file: string): boolean {
    return existsSync(`${this.path(name)}/${file}`);
  }

  async write(name: string, file: string, text: string): Promise<void> {
    await mkdir(this.path(name), { recursive: true, mode: 0o700 });
    await replaceFile(`${this.path(name)}/${file}`, text, { isSynced: false });
  }

  save<Kind extends keyof Records>(name: string, kind: Kind, record: Records[Kind]): Promise<void> {
    return this.write(name, `${kind}.json`, JSON.stringify(record));
  }

  /** Returns undefined if the record is missing, or if a power cut has damaged it. */
  async load<Kind extends keyof Records>(name: string, kind: Kind): Promise<Records[Kind] | undefined> {
    try {
      return JSON.parse(await readFile(`${this.path(name)}/${kind}.json`, "utf8")) as Records[Kind];
    } catch (error) {
      if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      throw error;
    }
  }

  /** Removes one file, or the whole folder. */
  remove(name: string, file = ""): Promise<void> {
    return rm(`${this.path(name)}/${file}`, { recursive: true, force: true });
  }
}
