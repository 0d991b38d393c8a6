// Spreads a service out again if all its tasks run on one node and other nodes have had free capacity for a while. That
// waiting time is kept only in memory, so a coordinator restart resets it. Moves that have started are stored and
// continue after a restart. It also brings companions (services that need one host) together again.

import { backoffMs } from "#core/base/backoff.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { spreadServiceTasks } from "#core/commands/services/rebalance.ts";
import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import type { Service } from "#core/model/records.ts";
import { areTasksMoving, separatedServices, singleNodeServices } from "#core/place/rebalance.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/**
 * How long other nodes must have free capacity before a service is spread out. This is longer than a host needs to
 * boot, or a user needs to investigate a failure.
 */
export const REBALANCE_DELAY_MS = 300_000;
/**
 * Maximum number of attempts for each version of a service. A failed move leaves the task on its old node, and each
 * further attempt waits twice as long.
 */
export const MAX_ATTEMPTS = 3;
const CHECK_INTERVAL_MS = 10_000;

/** Tracking data for a service whose tasks should move. */
type Candidate = {
  /** The service's version and its count of forced restarts (`forceUpdateCount`). A new key resets `attempts`. */
  readonly versionKey: string;
  readonly attempts: number;
  /** Set if the service runs apart from its companions. It does not work then, so the first attempt does not wait. */
  readonly isSeparated?: boolean;
  /** Since when other nodes have had free capacity (boot clock). Undefined if they have none. */
  readonly freeCapacitySinceMs: number | undefined;
};

export class RebalanceController extends Controller {
  #candidates: ReadonlyMap<ServiceId, Candidate> = new Map();

  constructor(context: ControllerContext) {
    super(context, { name: "rebalance", firstRunAfterMs: CHECK_INTERVAL_MS, retryMs: CHECK_INTERVAL_MS });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const world = worldOf(queue.state);
    const bootMs = clock.bootMs();
    const separated = separatedServices(world, clock.nowMs());
    const misplaced = [...singleNodeServices(world, clock.nowMs()), ...separated];
    this.#candidates = new Map(
      misplaced.map(({ service, hasRoomElsewhere }) => [
        service.id,
        {
          ...updateCandidate(this.#candidates.get(service.id), service, hasRoomElsewhere ? bootMs : undefined),
          isSeparated: separated.some((entry) => entry.service === service),
        },
      ]),
    );
    const dueEntry = misplaced.find(({ service }) => isDue(this.#candidates.get(service.id), bootMs));
    if (dueEntry !== undefined && !areTasksMoving(world)) await this.#spread(dueEntry.service);
    return CHECK_INTERVAL_MS;
  }

  async #spread({ id }: Service): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const candidate = this.#candidates.get(id);
    if (candidate === undefined) return;
    const attempts = candidate.attempts + 1;
    this.#candidates = new Map(this.#candidates).set(id, { ...candidate, attempts, freeCapacitySinceMs: undefined });
    const attemptSuffix = attempts === 1 ? "" : ` (attempt ${attempts} of ${MAX_ATTEMPTS})`;
    const reason =
      candidate.isSeparated === true
        ? `it runs apart from services that belong on the same host${attemptSuffix}`
        : `all its tasks are on one node, and other nodes have had free capacity for ${formatRoundedDuration(waitMs(candidate))}${attemptSuffix}`;
    await queue.commit((state) => spreadServiceTasks(worldOf(state), clock.nowMs(), id, reason));
  }
}

function updateCandidate(
  candidate: Candidate | undefined,
  service: Service,
  capacitySeenAtMs: number | undefined,
): Candidate {
  const versionKey = `${service.version}/${service.forceUpdateCount}`;
  const isSameVersion = candidate?.versionKey === versionKey;
  const freeCapacitySinceMs =
    capacitySeenAtMs === undefined ? undefined : (candidate?.freeCapacitySinceMs ?? capacitySeenAtMs);
  return { versionKey, attempts: isSameVersion ? candidate.attempts : 0, freeCapacitySinceMs };
}

function waitMs({ attempts, isSeparated }: Candidate): number {
  if (isSeparated === true && attempts === 0) return 0;
  return backoffMs(REBALANCE_DELAY_MS, attempts + 1, Infinity);
}

function isDue(candidate: Candidate | undefined, bootMs: number): boolean {
  if (candidate?.freeCapacitySinceMs === undefined || candidate.attempts >= MAX_ATTEMPTS) return false;
  return bootMs - candidate.freeCapacitySinceMs >= waitMs(candidate);
}
