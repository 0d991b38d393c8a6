// Stores the secrets of this node's tasks, encrypted on disk, so that containers can restart without the coordinator.
// Containers mount decrypted files on tmpfs. A secret gets a separate file for each combination of owner and mode.
// Operations run one at a time, so that nothing is deleted while it is in use.

import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { type SecretUse, secretValueIdsOf } from "#core/model/access/secret.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { SecretMount } from "#core/model/services/mounts.ts";
import type { AgentDisk } from "../os/disk.ts";

/** A directory inside both the agent's state directory and its tmpfs directory. */
export const SECRET_DIRECTORY = "secrets";

/** Encrypts and decrypts text with a key that only this node has. */
export type Cipher = {
  readonly encrypt: (text: string) => string;
  /** Throws if the text was encrypted with another key or was altered. */
  readonly decrypt: (encrypted: string) => string;
};

export class SecretStore {
  readonly #disk: AgentDisk;
  readonly #cipher: Cipher;
  readonly #storedIds: Set<string>;
  /** The names of the decrypted files on tmpfs. */
  readonly #mountFiles: Set<string>;
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk, cipher: Cipher, storedIds: Iterable<string>, mountFiles: Iterable<string>) {
    this.#disk = disk;
    this.#cipher = cipher;
    this.#storedIds = new Set(storedIds);
    this.#mountFiles = new Set(mountFiles);
  }

  static async load(disk: AgentDisk, cipher: Cipher): Promise<SecretStore> {
    const storedIds = await disk.list(SECRET_DIRECTORY);
    return new SecretStore(disk, cipher, storedIds, await disk.listVolatile(SECRET_DIRECTORY));
  }

  /** The ids of the stored values. */
  get storedIds(): ReadonlySet<string> {
    return this.#storedIds;
  }

  /** Encrypts a value and stores it on disk. */
  save(id: string, bytes: Uint8Array): Promise<void> {
    return this.#queue.run(async () => {
      await this.#disk.write(secretPath(id), this.#cipher.encrypt(Buffer.from(bytes).toString("base64")));
      this.#storedIds.add(id);
    });
  }

  /** Writes the file for a mount and returns its host path. Throws `not_found` if the value is not stored. */
  prepareMount(mount: SecretMount): Promise<string> {
    return this.#queue.run(async () => {
      const { mode, uid = 0, gid = 0 } = mount;
      const name = mountFileName(mount);
      const bytes = await this.#read(mount);
      // the file is replaced each time; a process that has it open keeps the old contents
      const path = await this.#disk.writeVolatileMount(secretPath(name), bytes, { mode, uid, gid });
      this.#mountFiles.add(name);
      return path;
    });
  }

  /** Recreates a container's secret files if a reboot has emptied tmpfs. Throws like `prepareMount`. */
  async restoreMountFiles({ mounts }: Pick<TaskAssignment["container"], "mounts">): Promise<void> {
    const secrets = mounts.filter((mount) => mount.kind === "secret");
    if (secrets.length === 0) return;
    const existing = await this.#disk.listVolatile(SECRET_DIRECTORY);
    for (const mount of secrets) if (!existing.includes(mountFileName(mount))) await this.prepareMount(mount);
  }

  /**
   * Returns the value for an environment variable. Trailing line breaks are removed, as a shell does when it reads a
   * file.
   */
  readAsEnvValue(use: SecretUse): Promise<string> {
    return this.#queue.run(async () =>
      Buffer.from(await this.#read(use))
        .toString("utf8")
        .replace(/[\r\n]+$/, ""),
    );
  }

  /** `secret` is the secret's name, and `value` is the ID of its value. */
  async #read({ secret, value = "" }: SecretUse): Promise<Uint8Array> {
    const encrypted = await this.#disk.read(secretPath(value));
    try {
      if (encrypted !== undefined) return Buffer.from(this.#cipher.decrypt(encrypted), "base64");
    } catch {
      // the value is damaged, or was encrypted with a key that no longer exists
    }
    this.#storedIds.delete(value);
    throw new DavitError("not_found", `secret ${secret} is gone from this host, or was damaged; it is fetched again`);
  }

  /**
   * Deletes all secrets except those used by tasks whose desired state is "running". The deletion may have to wait
   * for other operations, so `tasks` is a function that is called only when the deletion starts.
   */
  deleteUnused(tasks: () => readonly TaskAssignment[]): Promise<void> {
    return this.#queue.run(async () => {
      if (this.#storedIds.size === 0 && this.#mountFiles.size === 0) return;
      const running = tasks().filter(({ desired }) => desired === "running");
      const neededIds = secretValueIdsOf(running.map(({ container }) => container));
      for (const name of [...this.#mountFiles].filter((entry) => !neededIds.has(valueIdOf(entry)))) {
        await this.#disk.removeVolatile(secretPath(name));
        this.#mountFiles.delete(name);
      }
      for (const id of [...this.#storedIds].filter((entry) => !neededIds.has(entry))) {
        await this.#disk.remove(secretPath(id));
        this.#storedIds.delete(id);
      }
    });
  }
}

function secretPath(name: string): string {
  return `${SECRET_DIRECTORY}/${name}`;
}

/** Returns the name of a mount's file on tmpfs. */
function mountFileName({ value = "", mode, uid = 0, gid = 0 }: SecretMount): string {
  return `${value}.${mode.toString(8)}.${uid}.${gid}`;
}

/** Returns the id of the value in a mount file, from the file's name. */
function valueIdOf(name: string): string {
  return name.slice(0, name.indexOf("."));
}
