// Gives a user's commands to the coordinator, writes them to the journal, and counts those that davit has accepted.

import { DavitError } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import type { State, World } from "#core/model/world.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { Cluster } from "../world/cluster.ts";

export class CommandRunner {
  /** How often davit accepted each kind of command. */
  readonly accepted = new Map<string, number>();
  readonly #cluster: Cluster;
  readonly #findings: ViolationRecorder;

  constructor(cluster: Cluster, findings: ViolationRecorder) {
    this.#cluster = cluster;
    this.#findings = findings;
  }

  /** `onAccepted` runs just before the change is submitted. Resolves with false if davit refuses the command. */
  async run(what: string, command: Command<unknown>, onAccepted?: (state: State) => void): Promise<boolean> {
    const { machine, simulation } = this.#cluster;
    try {
      await machine.command((state, context) => {
        const outcome = command(state, context);
        if (outcome.changes.length === 0) return outcome;
        simulation.journal.write("user", what);
        const [kind = ""] = what.split(" ");
        this.accepted.set(kind, (this.accepted.get(kind) ?? 0) + 1);
        onAccepted?.(state);
        return outcome;
      });
      return true;
    } catch (error) {
      if (error instanceof DavitError) simulation.journal.write("user", `${what}: refused: ${error.message}`);
      else this.#findings.report("broken", `${what}: ${error instanceof Error ? error.stack : String(error)}`);
      return false;
    }
  }

  readonly worldOf = (state: State): World => {
    const { running } = this.#cluster;
    if (running === undefined) throw new DavitError("unavailable", "no coordinator answers");
    return running.coordinator.context.worldOf(state);
  };
}
