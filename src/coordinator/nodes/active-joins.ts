// Tracks the hosts that are currently joining and their running steps, so that other clients can watch a join's
// progress.

import type { JoiningHost } from "#api/backend/backend.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";

export class ActiveJoins {
  readonly #hosts = new Map<string, JoiningHost & { readonly steps: Map<string, string> }>();

  has(key: string): boolean {
    return this.#hosts.has(key);
  }

  /** Registers a join. Returns a callback that must receive each progress report. */
  begin(key: string, host: Omit<JoiningHost, "steps">): (progress: JoinProgress) => void {
    const steps = new Map<string, string>();
    this.#hosts.set(key, { ...host, steps });
    return ({ step, state, message }) => {
      if (state === "started") steps.set(step, message);
      else steps.delete(step);
    };
  }

  end(key: string): void {
    this.#hosts.delete(key);
  }

  /** Lists the joins in start order. */
  list(): readonly JoiningHost[] {
    return [...this.#hosts.values()];
  }
}
