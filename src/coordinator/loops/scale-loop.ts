// Scales idle services to zero, and wakes them when they receive traffic. The time of each service's last activity is
// kept only in memory, so a coordinator restart resets all idle timers.

import { fallAsleep, mayFallAsleep, planScale, wakeUp } from "../../core/commands/asleep.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId, ServiceId } from "../../core/model/ids.ts";
import type { Called } from "../../core/protocol/frames.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Check periodically, because a disconnected node may have returned. */
const LOOK_MS = 5_000;

export class ScaleLoop extends Controller {
  readonly #calledAtMs = new Map<ServiceId, number>();

  constructor(context: ControllerContext) {
    super(context, {
      name: "scale-to-zero",
      wakeOn: ({ kind }) => kind === "service" || kind === "rollout",
      retryMs: LOOK_MS,
    });
  }

  /** Records an agent's report of which services receive traffic on its node, and wakes the sleeping ones. */
  called(nodeId: NodeId, { waiting, active }: Pick<Called, "waiting" | "active">): void {
    const { queue, clock, log } = this.context;
    const nowMs = clock.bootMs();
    for (const id of [...waiting, ...active]) if (queue.state.service.has(id)) this.#calledAtMs.set(id, nowMs);
    const asleep = waiting.filter((id) => queue.state.service.get(id)?.asleep !== undefined);
    const nodeName = queue.state.node.get(nodeId)?.name ?? nodeId;
    if (asleep.length > 0)
      queue
        .commit((state) => wakeUp(state, asleep, nodeName))
        .catch((error: unknown) => log.error("cannot wake a service", { reason: reasonOf(error) }));
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const nowMs = clock.bootMs();
    for (const id of this.#calledAtMs.keys()) {
      const service = queue.state.service.get(id);
      if (service === undefined || !mayFallAsleep(queue.state, service)) this.#calledAtMs.delete(id);
    }
    const calledAtMs = (id: ServiceId): number => {
      // A service that has just been woken, deployed or changed counts as active now.
      const atMs = this.#calledAtMs.get(id) ?? nowMs;
      this.#calledAtMs.set(id, atMs);
      return atMs;
    };
    const { asleep, nextMs } = planScale(worldOf(queue.state), calledAtMs, nowMs);
    if (asleep.length > 0) await queue.commit((state) => fallAsleep(state, asleep));
    return this.#calledAtMs.size === 0 ? undefined : Math.max(LOOK_MS, (nextMs ?? 0) - nowMs);
  }
}
