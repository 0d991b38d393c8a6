// Implements the agent's disk in memory. Durable files survive a reboot and volatile files do not. A test can block
// writes to check which operations wait for them.

import type { FolderEntry } from "#core/model/volumes/folder-contents.ts";
import type { AgentDisk } from "#workers/agent/os/disk.ts";
import type { FilePermissions } from "#workers/agent/os/write-folder.ts";

export class MemoryDisk implements AgentDisk {
  readonly durable = new Map<string, string>();
  readonly volatile = new Map<string, string>();
  /** The ownership of each file that was written as bytes. */
  readonly ownerships = new Map<string, FilePermissions>();
  /** The folders written with `writeFolder`, by absolute path. */
  readonly folders = new Map<string, readonly FolderEntry[]>();
  /** The number of completed durable writes. */
  writes = 0;
  /** While set, durable writes fail with this message. */
  refusal: string | undefined;
  #gate: Promise<void> = Promise.resolve();

  async read(name: string): Promise<string | undefined> {
    return this.durable.get(name);
  }

  async write(name: string, text: string): Promise<void> {
    await this.#gate;
    if (this.refusal !== undefined) throw new Error(this.refusal);
    this.writes++;
    this.durable.set(name, text);
  }

  async remove(name: string): Promise<void> {
    this.durable.delete(name);
    this.ownerships.delete(name);
    this.folders.delete(this.path(name));
  }

  async readBytes(name: string): Promise<Uint8Array | undefined> {
    const text = this.durable.get(name);
    return text === undefined ? undefined : Buffer.from(text, "latin1");
  }

  async writeBytes(name: string, bytes: Uint8Array, ownership: FilePermissions): Promise<void> {
    await this.write(name, Buffer.from(bytes).toString("latin1"));
    this.ownerships.set(name, ownership);
  }

  async list(directory: string): Promise<readonly string[]> {
    const prefix = this.path(`${directory}/`);
    const paths = [...[...this.durable.keys()].map((name) => this.path(name)), ...this.folders.keys()];
    return paths.filter((path) => path.startsWith(prefix)).map((path) => path.slice(prefix.length));
  }

  async writeFolder(path: string, entries: readonly FolderEntry[]): Promise<void> {
    if (this.refusal !== undefined) throw new Error(this.refusal);
    this.folders.set(path, entries);
  }

  path(name: string): string {
    return `/var/lib/davit/${name}`;
  }

  async readVolatile(name: string): Promise<string | undefined> {
    return this.volatile.get(name);
  }

  async writeVolatile(name: string, text: string): Promise<void> {
    this.volatile.set(name, text);
  }

  async writeVolatileMount(name: string, bytes: Uint8Array, ownership: FilePermissions): Promise<string> {
    this.volatile.set(name, Buffer.from(bytes).toString("latin1"));
    this.ownerships.set(name, ownership);
    return `/run/davit/${name}`;
  }

  async listVolatile(directory: string): Promise<readonly string[]> {
    const prefix = `${directory}/`;
    return [...this.volatile.keys()].flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
  }

  async removeVolatile(name: string): Promise<void> {
    this.volatile.delete(name);
  }

  /** Blocks durable writes until the returned function is called. */
  blockWrites(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#gate = promise;
    return resolve;
  }

  /** Simulates a reboot, which deletes the volatile files. */
  reboot(): void {
    this.volatile.clear();
  }
}
