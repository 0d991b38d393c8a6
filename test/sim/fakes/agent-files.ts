// Simulates an agent's disk, on which writes take time. If the process dies during a write, the file has either the old
// or the new text, because the real agent writes by atomic rename. Files on tmpfs are lost at a reboot.

import { STATE_DIR } from "#ssh/base/paths.ts";
import type { AgentDisk } from "#workers/agent/os/disk.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

export type DiskHealth = {
  /** Mean time of a durable write. */
  readonly syncMs: number;
  /** While set, writes fail with this message. */
  readonly fault?: string;
};

export const GOOD_DISK: DiskHealth = { syncMs: 2 };

type Contents = string | Uint8Array;

export class AgentFiles {
  readonly #scheduler: Scheduler;
  readonly #chance: SeededRandom;
  readonly durable = new Map<string, Contents>();
  readonly volatileFiles = new Map<string, Contents>();
  health: DiskHealth = GOOD_DISK;
  /** Called after each durable write with the file name, the old text and the new text. */
  onWrite: (name: string, before: string | undefined, text: string) => void = () => {};

  constructor(scheduler: Scheduler, chance: SeededRandom) {
    this.#scheduler = scheduler;
    this.#chance = chance;
  }

  reboot(): void {
    this.volatileFiles.clear();
  }

  /** Deletes all files, as if the host was reinstalled. */
  wipe(): void {
    this.durable.clear();
    this.volatileFiles.clear();
  }

  text(name: string): string | undefined {
    const found = this.durable.get(name);
    return typeof found === "string" ? found : undefined;
  }

  /** Returns the text of a file on tmpfs. */
  volatile(name: string): string | undefined {
    const found = this.volatileFiles.get(name);
    return typeof found === "string" ? found : undefined;
  }

  /** Returns the AgentDisk for one agent process. */
  portOf(lifetime: Lifetime): AgentDisk {
    const write = (name: string, contents: Contents): Promise<void> => this.#write(lifetime, name, contents);
    return {
      read: async (name) => this.text(name),
      write,
      readBytes: async (name) => {
        const found = this.durable.get(name);
        return found instanceof Uint8Array ? found : undefined;
      },
      writeBytes: (name, bytes) => write(name, bytes),
      list: async (directory) => namesIn(this.durable, directory),
      path: (name) => `${STATE_DIR}/${name}`,
      remove: async (name) => void this.durable.delete(name),
      // A folder is one file. Those in volumes are not simulated.
      writeFolder: async (path, entries) => {
        if (path.startsWith(STATE_DIR)) this.durable.set(path.slice(STATE_DIR.length + 1), JSON.stringify(entries));
      },
      readVolatile: async (name) => this.volatile(name),
      writeVolatile: (name, text) =>
        this.#scheduler.later(0.1, lifetime, () => {
          if (lifetime.isAlive) this.volatileFiles.set(name, text);
        }),
      writeVolatileMount: async (name, bytes) => {
        this.volatileFiles.set(name, bytes);
        return `/run/davit/${name}`;
      },
      listVolatile: async (directory) => namesIn(this.volatileFiles, directory),
      removeVolatile: async (name) => void this.volatileFiles.delete(name),
    };
  }

  #write(lifetime: Lifetime, name: string, contents: Contents): Promise<void> {
    const { syncMs, fault } = this.health;
    const waitMs = syncMs * (0.5 + this.#chance.fraction());
    const doneMs = waitMs * this.#chance.fraction();
    return new Promise((resolve, reject) => {
      this.#scheduler.after(doneMs, lifetime, () => {
        if (fault !== undefined) {
          reject(new Error(fault));
          return;
        }
        const before = this.text(name);
        this.durable.set(name, contents);
        if (typeof contents === "string") this.onWrite(name, before, contents);
        // The process may die after the write and before it gets the result.
        this.#scheduler.after(waitMs - doneMs, lifetime, resolve);
      });
    });
  }
}

function namesIn(files: ReadonlyMap<string, Contents>, directory: string): readonly string[] {
  return [...files.keys()]
    .filter((name) => name.startsWith(`${directory}/`))
    .map((name) => name.slice(directory.length + 1));
}
