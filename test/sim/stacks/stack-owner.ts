// Simulates the owner of an application, who deploys its releases and rolls them back with the real commands. The owner
// mostly waits for the outcome of a deployment, but not always.

import { dangersError } from "#core/base/dangers.ts";
import type { Command } from "#core/commands/base/command.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { CommandName, Operator } from "../workload/operator.ts";
import { isWorkingImage, type ServiceGenerator } from "../workload/services.ts";
import type { Cluster } from "../world/cluster.ts";
import type { LeavingChecks } from "./leaving-checks.ts";
import { type Release, ReleaseGenerator, STACK, stackSpecOf } from "./releases.ts";
import type { RollbackChecks } from "./rollback-checks.ts";
import { deploymentsOf } from "./stack-facts.ts";

/** The commands for single services and for nodes that come between the releases. */
const OTHER_COMMANDS: readonly CommandName[] = ["scale", "force", "rollback", "rollout", "node", "placement"];

export type StackChecks = { readonly rollbacks: RollbackChecks; readonly leaving: LeavingChecks };

export class StackOwner {
  readonly #cluster: Cluster;
  readonly #chance: SeededRandom;
  readonly #operator: Operator;
  readonly #checks: StackChecks;
  readonly #generator: ReleaseGenerator;
  /** The probability that the owner lets a running deployment go on. */
  readonly #waitChance: number;
  #release: Release;
  #lastWorking: Release;

  constructor(cluster: Cluster, maker: ServiceGenerator, operator: Operator, checks: StackChecks) {
    this.#cluster = cluster;
    this.#chance = cluster.simulation.chance.fork("owner");
    this.#operator = operator;
    this.#checks = checks;
    this.#generator = new ReleaseGenerator(this.#chance, maker);
    this.#waitChance = this.#chance.oneOf(0.5, 0.9, 0.97);
    operator.recordsDeployments = this.#chance.happens(0.8);
    this.#release = this.#lastWorking = this.#generator.first();
  }

  /** Performs one random action, or waits. */
  act(): void {
    const chance = this.#chance;
    const newest = deploymentsOf(this.#cluster.state).at(-1);
    if (newest?.outcome === "running" && chance.happens(this.#waitChance)) return;
    const wantsToGoBack = newest?.isRollback === true ? 0.1 : newest?.outcome === "failed" ? 0.45 : 0.25;
    if (chance.happens(wantsToGoBack)) return this.rollBack(chance.happens(0.75));
    if (chance.happens(0.15)) return this.#operator.act(OTHER_COMMANDS);
    if (chance.happens(0.05)) return this.#operator.fixBrokenImages();
    if (chance.happens(0.15)) return this.deploy();
    const base = chance.happens(0.6) ? this.#lastWorking : this.#release;
    this.deploy(chance.happens(0.1) ? base : this.#generator.next(base, chance.happens(0.45)));
  }

  deploy(release = this.#release): void {
    this.#release = release;
    if (release.every(({ image }) => isWorkingImage(image))) this.#lastWorking = release;
    const spec = stackSpecOf(release);
    const what = spec.services.map(({ name, template }) => `${name} ${template.container.image}`).join(", ");
    this.#run(`deploy ${what}`, (before, context) => {
      const outcome = deployStack(spec)(before, context);
      const after = stateAfter(before, outcome.changes);
      this.#checks.rollbacks.checkRecord(spec, after);
      this.#checks.leaving.checkDeployment(spec, before, after);
      return outcome;
    });
  }

  deployMended(): void {
    this.deploy(this.#generator.mended(this.#release, (image) => !isWorkingImage(image)));
  }

  /** Without consent, a rollback that has a danger changes nothing, as in the API. */
  rollBack(hasConsent: boolean): void {
    const what = `roll back ${STACK} ${hasConsent ? "with" : "without"} consent`;
    const command: Command<unknown> = (state, context) => {
      const outcome = rollbackStack(STACK, hasConsent)(state, context);
      if (outcome.dangers?.length) throw dangersError(outcome.dangers, undefined);
      return outcome;
    };
    this.#run(what, this.#checks.rollbacks.watch(command));
  }

  #run(what: string, command: Command<unknown>): void {
    void this.#operator.run(what, (state, context) => {
      const outcome = command(state, context);
      this.#checks.leaving.noteCommand(outcome.changes);
      return outcome;
    });
  }
}
