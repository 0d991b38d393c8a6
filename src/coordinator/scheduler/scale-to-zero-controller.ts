// Scales idle services to zero, and scales them up again ("wakes" them) when they receive traffic. The time of each
// service's last activity is kept only in memory, so a coordinator restart resets all idle timers.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId, ServiceId } from "#core/base/ids.ts";
import {
  scaleDownIdle,
  canScaleDown,
  planIdleScaleDown,
  servicesToWake,
  wakeServices,
} from "#core/commands/services/idle-scaling.ts";
import type { ActivityFrame } from "#core/protocol/frames.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Time between checks. The controller checks regularly, because a disconnected node may have returned. */
const CHECK_INTERVAL_MS = 5_000;

export class ScaleToZeroController extends Controller {
  readonly #lastActivityMs = new Map<ServiceId, number>();

  constructor(context: ControllerContext) {
    super(context, {
      name: "scale-to-zero",
      wakeOn: ({ kind }) => kind === "service" || kind === "rollout",
      retryMs: CHECK_INTERVAL_MS,
    });
  }

  /**
   * Records an agent's traffic report. `active` lists the services with traffic, and `waiting` lists the services with
   * queued connections. If a service in `waiting` has been scaled to zero, this method scales it up.
   */
  recordActivity(nodeId: NodeId, { waiting, active }: Pick<ActivityFrame, "waiting" | "active">): void {
    const { queue, clock, log } = this.context;
    const nowMs = clock.bootMs();
    for (const id of [...waiting, ...active]) if (queue.state.service.has(id)) this.#lastActivityMs.set(id, nowMs);
    const toWake = servicesToWake(queue.state, { waiting, active });
    const nodeName = queue.state.node.get(nodeId)?.name ?? nodeId;
    if (toWake.length > 0)
      queue
        .commit((state) => wakeServices(state, toWake, nodeName))
        .catch((error: unknown) => log.error("cannot wake a service", { reason: reasonOf(error) }));
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const nowMs = clock.bootMs();
    for (const id of this.#lastActivityMs.keys()) {
      const service = queue.state.service.get(id);
      if (service === undefined || !canScaleDown(queue.state, service)) this.#lastActivityMs.delete(id);
    }
    const lastActivityMs = (id: ServiceId): number => {
      // A service that has just been scaled up, deployed or changed counts as active now.
      const atMs = this.#lastActivityMs.get(id) ?? nowMs;
      this.#lastActivityMs.set(id, atMs);
      return atMs;
    };
    const { idleServiceIds, nextCheckMs } = planIdleScaleDown(worldOf(queue.state), lastActivityMs, nowMs);
    if (idleServiceIds.length > 0) await queue.commit((state) => scaleDownIdle(state, idleServiceIds));
    return this.#lastActivityMs.size === 0 ? undefined : Math.max(CHECK_INTERVAL_MS, (nextCheckMs ?? 0) - nowMs);
  }
}
