// Simulates an agent's disk, on which writes take time. If the process dies during a write, the file has either the old
// or the new text, because the real agent writes by atomic rename. Files on tmpfs are lost at a reboot.

import type { AgentDisk } from "../../../workers/agent/state/disk.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";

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
  readonly #volatile = new Map<string, string>();
  health: DiskHealth = GOOD_DISK;
  /** Called after each durable write with the file name, the old text and the new text. */
  onWrite: (name: string, before: string | undefined, text: string) => void = () => {};

  constructor(scheduler: Scheduler, chance: SeededRandom) {
    this.#scheduler = scheduler;
    this.#chance = chance;
  }

  reboot(): void {
    this.#volatile.clear();
  }

  /** Deletes all files, as if the host was reinstalled. */
  wipe(): void {
    this.durable.clear();
    this.#volatile.clear();
  }

  text(name: string): string | undefined {
    const found = this.durable.get(name);
    return typeof found === "string" ? found : undefined;
  }

  /** Returns the text of a file on tmpfs. */
  volatile(name: string): string | undefined {
    return this.#volatile.get(name);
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
      list: async (directory) =>
        [...this.durable.keys()]
          .filter((name) => name.startsWith(`${directory}/`))
          .map((name) => name.slice(directory.length + 1)),
      path: (name) => `/var/lib/davit/${name}`,
      remove: async (name) => void this.durable.delete(name),
      // simulated stacks have no folders
      writeFolder: async () => {},
      readVolatile: async (name) => this.#volatile.get(name),
      writeVolatile: (name, text) =>
        this.#scheduler.later(0.1, lifetime, () => {
          if (lifetime.isAlive) this.#volatile.set(name, text);
        }),
      // simulated stacks have no secrets
      writeVolatileMount: async (name) => `/run/davit/${name}`,
      listVolatile: async () => [],
      removeVolatile: async () => {},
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
