// Keeps track of the node's trial restores. It starts one program at a time, so that two do not count on the same free
// memory. It also removes the containers and volumes of trials that a reboot or the end of the agent has interrupted.

import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { trialOfVolume } from "#core/model/volumes/verification.ts";
import type { TrialStart } from "#core/protocol/verify-calls.ts";
import type { Timer } from "#ports/clock.ts";
import type { StartRequest, TrialRunner } from "../volumes/base/operation.ts";
import type { TrialPorts } from "./start-service.ts";

/** After a boot, Docker may answer later than the agent starts. */
const RETRY_MS = 10_000;

export class Trials implements TrialRunner {
  readonly #ports: TrialPorts;
  readonly #running = new Set<string>();
  readonly #starts = new SerialQueue();
  readonly #removals = new SerialQueue();
  #retry: Timer | undefined;

  constructor(ports: TrialPorts) {
    this.#ports = ports;
  }

  async during<Result>(name: string, run: () => Promise<Result>): Promise<Result> {
    await this.removeLeftovers();
    this.#running.add(name);
    try {
      return await run();
    } finally {
      this.#running.delete(name);
      await this.removeLeftovers();
    }
  }

  async startServices(request: StartRequest): Promise<readonly TrialStart[]> {
    // Loaded on demand, so that an idle agent stays small.
    const { startService, modelTasks } = await import("./start-service.ts");
    const starts: TrialStart[] = [];
    for (const task of modelTasks(this.#ports, request.volume)) {
      const outcome = await this.#starts.run(() => startService(this.#ports, task, request));
      starts.push({ service: task.serviceName, templateHash: task.templateHash, ...outcome });
    }
    return starts;
  }

  /** Never rejects. After a failure, it tries again in the background. */
  async removeLeftovers(): Promise<void> {
    const { clock, core } = this.#ports;
    try {
      await this.#removals.run(() => this.#removeVolumes());
    } catch (error) {
      core.log.debug("cannot remove the leftovers of trial restores", { reason: reasonOf(error) });
      this.#retry?.cancel();
      this.#retry = clock.after(RETRY_MS, () => void this.removeLeftovers());
    }
  }

  async #removeVolumes(): Promise<void> {
    const { volumes, engine } = this.#ports;
    for (const { name } of await volumes.list()) {
      const trial = trialOfVolume(name);
      if (trial === undefined || this.#running.has(trial)) continue;
      const users = await volumes.containersUsing(name);
      // Somebody may be looking at the files with a container of their own.
      if (users.some((user) => user.name !== trial)) continue;
      for (const { id } of users) await engine.removeContainer(id);
      await volumes.remove(name);
    }
  }
}
