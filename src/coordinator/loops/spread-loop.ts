// Gives services their spread back: where all tasks of one are on one node although others have had room for a while, some move. How long
// there was room is kept in memory, so a new start of the coordinator begins that time anew; the moves are stored, and go on after it.

import type { ServiceId } from "../../core/model/ids.ts";
import type { Service } from "../../core/model/records.ts";
import { spreadOut } from "../../core/commands/rebalance.ts";
import { spanOf } from "../../core/facts/rollouts.ts";
import { areTasksMoving, crowdedServices } from "../../core/place/rebalance.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Other nodes must have had room for so long: longer than a host takes to boot, or a user to look after what failed. */
export const ROOM_MS = 300_000;
/** Moves that do not work end where they began. Each further attempt waits twice as long; after these none follows until the service changes. */
export const MAX_ATTEMPTS = 3;
const LOOK_MS = 10_000;

/** One service whose tasks are all on one node. */
type Watched = {
  /** What it runs: another version is worth new attempts. */
  readonly runs: string;
  readonly attempts: number;
  /** Since when others have room, in boot time; undefined: they have none. */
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
