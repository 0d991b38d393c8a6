// Aims faults at the stages of an update and of its rollback, which are too short for random faults to hit each of
// them. A fault counts for the stage in which it really happens.

import { dataRollbacksOf } from "#core/facts/cluster/data-rollbacks.ts";
import type { BackedUpCluster } from "../backups/backed-up-cluster.ts";
import { UNDO_STAGES, UNDO_VICTIMS } from "../checks/check-names.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { STACK } from "./releases.ts";

type Stage = (typeof UNDO_STAGES)[number];

/** About half the time that each stage takes without faults. */
const DELAYS_MS: Record<Stage, number> = {
  "backing up": 1_500,
  preparing: 2_500,
  stopping: 300,
  swapping: 200,
  starting: 20,
};

export class StageFaults {
  /** How likely it is that a stage gets a fault. */
  share = 0;
  readonly #world: BackedUpCluster;
  readonly #findings: ViolationRecorder;
  readonly #chance: SeededRandom;
  #stage: Stage | undefined;

  constructor(world: BackedUpCluster, findings: ViolationRecorder) {
    this.#world = world;
    this.#findings = findings;
    this.#chance = world.cluster.simulation.chance.fork("stage faults");
  }

  /** Must be called after every event. */
  poll(): void {
    const [before, stage] = [this.#stage, this.#presentStage()];
    this.#stage = stage;
    if (stage === undefined || stage === before || !this.#chance.happens(this.share)) return;
    const delayMs = this.#chance.happens(0.2) ? 0 : this.#chance.exponential(DELAYS_MS[stage]);
    this.#world.cluster.simulation.scheduler.after(delayMs, undefined, () => this.#inject());
  }

  #presentStage(): Stage | undefined {
    const { cluster, backend } = this.#world;
    const stored = dataRollbacksOf(cluster.state).map(({ stage }) => stage);
    const stage = UNDO_STAGES.find((one) => stored.some((other) => other === one));
    if (stage !== undefined || cluster.running === undefined) return stage;
    const attempt = backend?.updateBackupOf(STACK);
    return attempt !== undefined && attempt.ageMs === undefined ? "backing up" : undefined;
  }

  #inject(): void {
    const { simulation, machine, nodes } = this.#world.cluster;
    const { network, scheduler, journal } = simulation;
    const [stage, victim] = [this.#presentStage(), this.#chance.oneOf(...UNDO_VICTIMS)];
    const host = this.#chance.pick(nodes.filter(({ core }) => core !== undefined));
    if (this.share === 0 || stage === undefined || host === undefined || machine.running === undefined) return;
    // The longer times outlast a node's lease.
    const forMs = this.#chance.oneOf(100, 1_000, 5_000, 20_000, 45_000);
    journal.write("fault", `${victim} (${host.name}) while ${stage}, for ${forMs} ms`);
    const isRestore = dataRollbacksOf(this.#world.cluster.state).some((one) => one.stage === stage && one.restore);
    this.#findings.count(
      stage !== "backing up" && isRestore ? `U10 ${victim} while ${stage}` : `U6 ${victim} while ${stage}`,
    );
    if (victim === "coordinator killed") return machine.kill(forMs);
    if (victim === "agent killed") return host.killAgent(forMs);
    network.isolate(host.address);
    scheduler.after(forMs, undefined, () => network.heal(host.address));
  }
}
