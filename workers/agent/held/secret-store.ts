// Stores the secrets of this node's tasks, encrypted on disk, so that containers can restart without the coordinator.
// Containers mount decrypted files on tmpfs, one for each owner and mode. Operations run one at a time, so that nothing
// is deleted while it is in use.

import { DavitError } from "../../../src/core/model/errors.ts";
import type { SecretMount } from "../../../src/core/model/mounts.ts";
import { OneByOne } from "../../../src/core/model/one-by-one.ts";
import { type SecretUse, secretValuesOf } from "../../../src/core/model/secret.ts";
import type { TaskWork } from "../../../src/core/model/work.ts";
import type { AgentDisk } from "./disk.ts";

/** A directory inside both the agent's state directory and its tmpfs directory. */
export const SECRET_DIRECTORY = "secrets";

/** Encrypts (`seal`) and decrypts (`unseal`) text with a key that only this node has. */
export type Sealer = {
  readonly seal: (text: string) => string;
  /** Throws if the text was encrypted with another key or was altered. */
  readonly unseal: (sealed: string) => string;
};

export class SecretStore {
  readonly #disk: AgentDisk;
  readonly #sealer: Sealer;
  readonly #held: Set<string>;
  /** The names of the decrypted files on tmpfs. */
  readonly #shown: Set<string>;
  readonly #turns = new OneByOne();

  private constructor(disk: AgentDisk, sealer: Sealer, held: Iterable<string>, shown: Iterable<string>) {
    this.#disk = disk;
    this.#sealer = sealer;
    this.#held = new Set(held);
    this.#shown = new Set(shown);
  }

  static async load(disk: AgentDisk, sealer: Sealer): Promise<SecretStore> {
    const held = await disk.list(SECRET_DIRECTORY);
    return new SecretStore(disk, sealer, held, await disk.listVolatile(SECRET_DIRECTORY));
  }

  /** The ids of the stored values. */
  get held(): ReadonlySet<string> {
    return this.#held;
  }

  /** Encrypts a value and stores it on disk. */
  keep(id: string, bytes: Uint8Array): Promise<void> {
    return this.#turns.run(async () => {
      await this.#disk.write(fileOf(id), this.#sealer.seal(Buffer.from(bytes).toString("base64")));
      this.#held.add(id);
    });
  }

  /** Writes the file for a mount and returns its host path. Throws `not_found` if the value is not stored. */
  place(mount: SecretMount): Promise<string> {
    return this.#turns.run(async () => {
      const { mode, uid = 0, gid = 0 } = mount;
      const name = shownAs(mount);
      const bytes = await this.#read(mount);
      // the file is replaced each time; a process that has it open keeps the old contents
      const path = await this.#disk.showVolatile(fileOf(name), bytes, { mode, uid, gid });
      this.#shown.add(name);
      return path;
    });
  }

  /** Recreates a container's secret files if a reboot has emptied tmpfs. Throws like `prepareMount`. */
  async restore({ mounts }: Pick<TaskWork["container"], "mounts">): Promise<void> {
    const secrets = mounts.filter((mount) => mount.kind === "secret");
    if (secrets.length === 0) return;
    const there = await this.#disk.listVolatile(SECRET_DIRECTORY);
    for (const mount of secrets) if (!there.includes(shownAs(mount))) await this.place(mount);
  }

  /**
   * Returns the value for an environment variable. Trailing line breaks are removed, as a shell does when it reads a
   * file.
   */
  textOf(use: SecretUse): Promise<string> {
    return this.#turns.run(async () =>
      Buffer.from(await this.#read(use))
        .toString("utf8")
        .replace(/[\r\n]+$/, ""),
    );
  }

  async #read({ secret, value = "" }: SecretUse): Promise<Uint8Array> {
    const sealed = await this.#disk.read(fileOf(value));
    try {
      if (sealed !== undefined) return Buffer.from(this.#sealer.unseal(sealed), "base64");
    } catch {
      // the value is damaged, or was encrypted with a key that no longer exists
    }
    this.#held.delete(value);
    throw new DavitError("not_found", `secret ${secret} is gone from this host, or was damaged; it is fetched again`);
  }

  /**
   * Deletes all secrets that no task with the desired state "running" uses. `tasks` is called when this operation
   * leaves the queue.
   */
  retain(tasks: () => readonly TaskWork[]): Promise<void> {
    return this.#turns.run(async () => {
      if (this.#held.size === 0 && this.#shown.size === 0) return;
      const running = tasks().filter(({ desired }) => desired === "running");
      const kept = secretValuesOf(running.map(({ container }) => container));
      for (const name of [...this.#shown].filter((one) => !kept.has(idOf(one)))) {
        await this.#disk.removeVolatile(fileOf(name));
        this.#shown.delete(name);
      }
      for (const id of [...this.#held].filter((one) => !kept.has(one))) {
        await this.#disk.remove(fileOf(id));
        this.#held.delete(id);
      }
    });
  }
}

function fileOf(name: string): string {
  return `${SECRET_DIRECTORY}/${name}`;
}

/** Returns the name of a mount's file on tmpfs. */
function shownAs({ value = "", mode, uid = 0, gid = 0 }: SecretMount): string {
  return `${value}.${mode.toString(8)}.${uid}.${gid}`;
}

/** Returns the id of the value in a mount file, from the file's name. */
function idOf(name: string): string {
  return name.slice(0, name.indexOf("."));
}
