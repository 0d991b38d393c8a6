// Lets services fall asleep that nobody calls, and wakes them. When each was called last is kept in memory: a new start of the coordinator counts
// as a call of all.

import { fallAsleep, mayFallAsleep, planScale, wakeUp } from "../../core/commands/asleep.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId, ServiceId } from "../../core/model/ids.ts";
import type { Called } from "../../core/protocol/frames.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** A node that was out of touch may be back. */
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

  /** A node's agent says what is called there. */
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
      // one that has just been woken, deployed or changed counts as called
      const atMs = this.#calledAtMs.get(id) ?? nowMs;
      this.#calledAtMs.set(id, atMs);
      return atMs;
    };
    const { asleep, nextMs } = planScale(worldOf(queue.state), calledAtMs, nowMs);
    if (asleep.length > 0) await queue.commit((state) => fallAsleep(state, asleep));
    return this.#calledAtMs.size === 0 ? undefined : Math.max(LOOK_MS, (nextMs ?? 0) - nowMs);
  }
}
