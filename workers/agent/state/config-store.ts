// Stores the node's configs by the SHA-256 of their contents, and creates the files that containers mount. A config
// gets a separate file for each combination of owner and mode. Operations run one at a time, so that nothing is deleted
// while it is in use.

import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import type { TaskAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import type { ConfigMount, FolderMount } from "#core/model/services/mounts.ts";
import { decodeFolder, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { FilePermissions } from "../os/write-folder.ts";

/** A directory inside the agent's state directory. */
export const CONFIG_DIRECTORY = "configs";
/** Only the agent may read the stored contents. */
const AGENT_ONLY_PERMISSIONS: FilePermissions = { mode: 0o400, uid: 0, gid: 0 };
const CONFIG_ID_PATTERN = /^[0-9a-f]{64}$/;

export class ConfigStore {
  readonly #disk: AgentDisk;
  readonly #hasher: Hasher;
  readonly #storedIds: Set<string>;
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk, hasher: Hasher, storedIds: Set<string>) {
    this.#disk = disk;
    this.#hasher = hasher;
    this.#storedIds = storedIds;
  }

  static async load(disk: AgentDisk, hasher: Hasher): Promise<ConfigStore> {
    const files = await disk.list(CONFIG_DIRECTORY);
    return new ConfigStore(disk, hasher, new Set(files.filter((name) => CONFIG_ID_PATTERN.test(name))));
  }

  /** The ids of the stored configs. */
  get storedIds(): ReadonlySet<string> {
    return this.#storedIds;
  }

  /** Stores a config's contents on disk. Throws `invalid_input` if their hash does not match the id. */
  save(id: string, bytes: Uint8Array): Promise<void> {
    return this.#queue.run(async () => {
      if (this.#hasher.hashBytes(bytes) !== id)
        throw new DavitError(
          "invalid_input",
          `config ${id.slice(0, 12)} arrived damaged: the hash of its contents does not match its ID`,
        );
      await this.#disk.writeBytes(contentsFile(id), bytes, AGENT_ONLY_PERMISSIONS);
      this.#storedIds.add(id);
    });
  }

  /**
   * Returns the host path for a mount, creating the file or folder if needed. Throws `not_found` if the contents are
   * not stored.
   */
  prepareMount(mount: ConfigMount | FolderMount): Promise<string> {
    return this.#queue.run(async () => {
      if (mount.kind === "folder") {
        const path = this.#disk.path(this.#folderOf(mount));
        await this.#disk.writeFolder(path, await this.#readEntries(mount.name, mount.parts));
        return path;
      }
      const name = mountFile(mount);
      const bytes = await this.#read(mount.name, mount.config);
      const existing = await this.#disk.readBytes(name);
      if (existing === undefined || !Buffer.from(existing).equals(bytes))
        await this.#disk.writeBytes(name, bytes, { mode: mount.mode, uid: mount.uid ?? 0, gid: mount.gid ?? 0 });
      return this.#disk.path(name);
    });
  }

  /**
   * Creates a volume and writes its initial contents. `create` returns the host path of the volume's data. A marker
   * file exists until the contents are complete. If the agent dies before that, the volume is filled again. That is
   * safe, because no container has used it yet.
   */
  async createVolume({ name, parts = [], image }: VolumeAssignment, create: () => Promise<string>): Promise<void> {
    const entries = parts.length === 0 ? [] : await this.#queue.run(() => this.#readEntries(name, parts));
    if (entries.length > 0 || image !== undefined) await this.#disk.write(unfinishedMarker(name), name);
    const path = await create();
    if (entries.length > 0) await this.#disk.writeFolder(path, entries);
    await this.#disk.remove(unfinishedMarker(name));
  }

  async writeFiles({ name, parts = [] }: VolumeAssignment, path: string): Promise<void> {
    await this.#disk.writeFolder(path, await this.#queue.run(() => this.#readEntries(name, parts)));
  }

  /** Whether the volume was created but its initial contents are incomplete. */
  async hasIncompleteInitialFiles(volume: string): Promise<boolean> {
    return (await this.#disk.read(unfinishedMarker(volume))) !== undefined;
  }

  /** Returns the directory for a folder mount. `parts` holds the config IDs of the chunks of the encoded folder. */
  #folderOf({ parts }: FolderMount): string {
    return `${contentsFile(this.#hasher.hash(parts.join(" ")))}.folder`;
  }

  async #readEntries(name: string, parts: readonly string[]): Promise<readonly FolderEntry[]> {
    const chunks: Uint8Array[] = [];
    for (const part of parts) chunks.push(await this.#read(name, part));
    return decodeFolder(Buffer.concat(chunks));
  }

  async #read(name: string, configId: string): Promise<Uint8Array> {
    const bytes = await this.#disk.readBytes(contentsFile(configId));
    if (bytes !== undefined && this.#hasher.hashBytes(bytes) === configId) return bytes;
    this.#storedIds.delete(configId);
    throw new DavitError("not_found", `config ${name} is gone from this host, or was damaged; it is fetched again`);
  }

  /**
   * Deletes all configs that the tasks do not use as mounts or as initial volume contents. This operation may have to
   * wait for others, so it calls `getTasks` only when it starts to run.
   */
  deleteUnused(getTasks: () => readonly TaskAssignment[]): Promise<void> {
    return this.#queue.run(async () => {
      const assignments = getTasks();
      const neededIds = usedConfigIds(assignments);
      if ([...this.#storedIds].every((id) => neededIds.has(id))) return;
      const mounts = assignments.flatMap(({ container }) => container.mounts);
      const folders = new Set(mounts.flatMap((mount) => (mount.kind === "folder" ? this.#folderOf(mount) : [])));
      for (const name of await this.#disk.list(CONFIG_DIRECTORY)) {
        const [id = ""] = name.split(".");
        if (neededIds.has(id) || folders.has(`${CONFIG_DIRECTORY}/${name}`)) continue;
        this.#storedIds.delete(id);
        await this.#disk.remove(`${CONFIG_DIRECTORY}/${name}`);
      }
    });
  }
}

function contentsFile(id: string): string {
  return `${CONFIG_DIRECTORY}/${id}`;
}

function mountFile({ config, mode, uid = 0, gid = 0 }: ConfigMount): string {
  return `${contentsFile(config)}.${mode.toString(8)}.${uid}.${gid}`;
}

function unfinishedMarker(volume: string): string {
  return `volumes/${volume}.unfinished`;
}
