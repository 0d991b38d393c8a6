// Spreads a service out again if all its tasks run on one node and other nodes have had free capacity for a while. That
// waiting time is kept only in memory, so a coordinator restart resets it. Moves that have started are stored and
// continue after a restart.

import type { ServiceId } from "../../core/model/ids.ts";
import type { Service } from "../../core/model/records.ts";
import { spreadOut } from "../../core/commands/rebalance.ts";
import { spanOf } from "../../core/facts/rollouts.ts";
import { areTasksMoving, crowdedServices } from "../../core/place/rebalance.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/**
 * How long other nodes must have had free capacity. It is longer than a host needs to boot, or a user needs to
 * investigate a failure.
 */
export const ROOM_MS = 300_000;
/**
 * A failed move leaves the task on its old node. Each further attempt waits twice as long. After the last attempt, none
 * follows until the service changes.
 */
export const MAX_ATTEMPTS = 3;
const LOOK_MS = 10_000;

/** Tracking data for a service whose tasks all run on one node. */
type Watched = {
  /** Identifies the service's version. A new version resets the attempt count. */
  readonly runs: string;
  readonly attempts: number;
  /** The boot time since which other nodes have had free capacity, or undefined if they have none. */
  readonly roomSinceMs: number | undefined;
};

export class SpreadLoop extends Controller {
  #watched: ReadonlyMap<ServiceId, Watched> = new Map();

  constructor(context: ControllerContext) {
    super(context, { name: "rebalance", firstRunAfterMs: LOOK_MS, retryMs: LOOK_MS });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const world = worldOf(queue.state);
    const bootMs = clock.bootMs();
    const crowded = crowdedServices(world, clock.nowMs());
    this.#watched = new Map(
      crowded.map(({ service, hasRoomElsewhere }) => [
        service.id,
        watch(this.#watched.get(service.id), service, hasRoomElsewhere ? bootMs : undefined),
      ]),
    );
    const due = crowded.find(({ service }) => isDue(this.#watched.get(service.id), bootMs));
    if (due !== undefined && !areTasksMoving(world)) await this.#spread(due.service);
    return LOOK_MS;
  }

  async #spread({ id }: Service): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const watched = this.#watched.get(id);
    if (watched === undefined) return;
    const attempts = watched.attempts + 1;
    this.#watched = new Map(this.#watched).set(id, { ...watched, attempts, roomSinceMs: undefined });
    const which = attempts === 1 ? "" : ` (attempt ${attempts} of ${MAX_ATTEMPTS})`;
    const why = `all its tasks are on one node, and others have had room for ${spanOf(waitMs(watched))}${which}`;
    await queue.commit((state) => spreadOut(worldOf(state), clock.nowMs(), id, why));
  }
}

function watch(before: Watched | undefined, service: Service, roomNowMs: number | undefined): Watched {
  const runs = `${service.version}/${service.force}`;
  const isSame = before?.runs === runs;
  const roomSinceMs = roomNowMs === undefined ? undefined : (before?.roomSinceMs ?? roomNowMs);
  return { runs, attempts: isSame ? before.attempts : 0, roomSinceMs };
}

function waitMs({ attempts }: Watched): number {
  return ROOM_MS * 2 ** attempts;
}

function isDue(watched: Watched | undefined, bootMs: number): boolean {
  if (watched?.roomSinceMs === undefined || watched.attempts >= MAX_ATTEMPTS) return false;
  return bootMs - watched.roomSinceMs >= waitMs(watched);
}
