// Stores the node's configs by the SHA-256 of their contents, and creates the files that containers mount, one for each
// owner and mode. Operations run one at a time, so that nothing is deleted while it is in use.

import { DavitError } from "../../../src/core/model/errors.ts";
import { decodeFolder, type FolderEntry } from "../../../src/core/model/folder-contents.ts";
import type { ConfigMount, FolderMount } from "../../../src/core/model/mounts.ts";
import { OneByOne } from "../../../src/core/model/one-by-one.ts";
import type { TaskWork, VolumeWork } from "../../../src/core/model/work.ts";
import { mountedConfigs } from "../../../src/core/work/work-of.ts";
import type { Hasher } from "../../../src/ports/hasher.ts";
import type { AgentDisk } from "./disk.ts";
import type { FileOwnership } from "./write-folder.ts";

/** A directory inside the agent's state directory. */
export const CONFIG_DIRECTORY = "configs";
/** Only the agent may read the stored contents. */
const PRIVATE: FileOwnership = { mode: 0o400, uid: 0, gid: 0 };
const CONTENTS = /^[0-9a-f]{64}$/;

export class ConfigStore {
  readonly #disk: AgentDisk;
  readonly #hasher: Hasher;
  readonly #held: Set<string>;
  readonly #turns = new OneByOne();

  private constructor(disk: AgentDisk, hasher: Hasher, held: Set<string>) {
    this.#disk = disk;
    this.#hasher = hasher;
    this.#held = held;
  }

  static async load(disk: AgentDisk, hasher: Hasher): Promise<ConfigStore> {
    const files = await disk.list(CONFIG_DIRECTORY);
    return new ConfigStore(disk, hasher, new Set(files.filter((name) => CONTENTS.test(name))));
  }

  /** The ids of the stored configs. */
  get held(): ReadonlySet<string> {
    return this.#held;
  }

  /** Stores a config's contents on disk. Throws `invalid_input` if their hash does not match the id. */
  keep(id: string, bytes: Uint8Array): Promise<void> {
    return this.#turns.run(async () => {
      if (this.#hasher.hashBytes(bytes) !== id)
        throw new DavitError(
          "invalid_input",
          `config ${id.slice(0, 12)} arrived damaged: its contents have another hash`,
        );
      await this.#disk.writeBytes(contentsOf(id), bytes, PRIVATE);
      this.#held.add(id);
    });
  }

  /**
   * Returns the host path for a mount, creating the file or folder if needed. Throws `not_found` if the contents are
   * not stored.
   */
  place(mount: ConfigMount | FolderMount): Promise<string> {
    return this.#turns.run(async () => {
      if (mount.kind === "folder") {
        const path = this.#disk.path(this.#folderOf(mount));
        await this.#disk.writeFolder(path, await this.#entries(mount.name, mount.parts));
        return path;
      }
      const name = fileOf(mount);
      const bytes = await this.#read(mount.name, mount.config);
      const shown = await this.#disk.readBytes(name);
      if (shown === undefined || !Buffer.from(shown).equals(bytes))
        await this.#disk.writeBytes(name, bytes, { mode: mount.mode, uid: mount.uid ?? 0, gid: mount.gid ?? 0 });
      return this.#disk.path(name);
    });
  }

  /**
   * Creates a volume and writes its initial contents. `create` returns the host path of its data. If the agent dies in
   * between, a marker file shows that the volume is unfinished. No container has used it yet, so it is filled again.
   */
  async makeVolume({ name, parts = [] }: VolumeWork, make: () => Promise<string>): Promise<void> {
    const entries = parts.length === 0 ? [] : await this.#turns.run(() => this.#entries(name, parts));
    if (entries.length > 0) await this.#disk.write(unfinished(name), name);
    const path = await make();
    if (entries.length > 0) await this.#disk.writeFolder(path, entries);
    await this.#disk.remove(unfinished(name));
  }

  /** Whether the volume was created but its initial contents are incomplete. */
  async isUnfinished(volume: string): Promise<boolean> {
    return (await this.#disk.read(unfinished(volume))) !== undefined;
  }

  /** Returns the one directory for a folder's contents, however many parts they arrived in. */
  #folderOf({ parts }: FolderMount): string {
    return `${contentsOf(this.#hasher.hash(parts.join(" ")))}.folder`;
  }

  async #entries(name: string, parts: readonly string[]): Promise<readonly FolderEntry[]> {
    const read: Uint8Array[] = [];
    for (const part of parts) read.push(await this.#read(name, part));
    return decodeFolder(Buffer.concat(read));
  }

  async #read(name: string, config: string): Promise<Uint8Array> {
    const bytes = await this.#disk.readBytes(contentsOf(config));
    if (bytes !== undefined && this.#hasher.hashBytes(bytes) === config) return bytes;
    this.#held.delete(config);
    throw new DavitError("not_found", `config ${name} is gone from this host, or was damaged; it is fetched again`);
  }

  /**
   * Deletes all configs that the tasks do not use as mounts or as initial volume contents. `tasks` is called when this
   * operation leaves the queue.
   */
  retain(tasks: () => readonly TaskWork[]): Promise<void> {
    return this.#turns.run(async () => {
      const work = tasks();
      const kept = mountedConfigs(work);
      if ([...this.#held].every((id) => kept.has(id))) return;
      const mounts = work.flatMap(({ container }) => container.mounts);
      const folders = new Set(mounts.flatMap((mount) => (mount.kind === "folder" ? this.#folderOf(mount) : [])));
      for (const name of await this.#disk.list(CONFIG_DIRECTORY)) {
        const [id = ""] = name.split(".");
        if (kept.has(id) || folders.has(`${CONFIG_DIRECTORY}/${name}`)) continue;
        this.#held.delete(id);
        await this.#disk.remove(`${CONFIG_DIRECTORY}/${name}`);
      }
    });
  }
}

function contentsOf(id: string): string {
  return `${CONFIG_DIRECTORY}/${id}`;
}

function fileOf({ config, mode, uid = 0, gid = 0 }: ConfigMount): string {
  return `${contentsOf(config)}.${mode.toString(8)}.${uid}.${gid}`;
}

function unfinished(volume: string): string {
  return `volumes/${volume}.unfinished`;
}
