// Removes leftover temporary services of `davit run`. Normally the API removes such a service when the user's
// connection closes. This controller removes the temporary services that were created before the coordinator restarted,
// and the temporary services whose command has ended.

import { removeOneOffs } from "#core/commands/stacks/one-off.ts";
import { runKey } from "#core/model/services/job.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** How long a container is kept after its command has ended, so that a slow client can read the remaining output. */
const EXITED_CONTAINER_RETENTION_MS = 600_000;

export class OneOffController extends Controller {
  /** The temporary services that existed when the coordinator started. Their users' connections are gone. */
  readonly #abandonedIds: ReadonlySet<string>;

  constructor(context: ControllerContext) {
    super(context, { name: "one-off", wakeOn: ({ kind }) => kind === "run" });
    this.#abandonedIds = new Set(this.#oneOffIds());
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    const remainingMs = (id: string): number => {
      if (this.#abandonedIds.has(id)) return 0;
      return (
        (queue.state.run.get(runKey(id, 1))?.endedAtMs ?? Infinity) + EXITED_CONTAINER_RETENTION_MS - clock.nowMs()
      );
    };
    const expiredIds = this.#oneOffIds().filter((id) => remainingMs(id) <= 0);
    if (expiredIds.length > 0) await queue.commit((state) => removeOneOffs(state, expiredIds));
    const nextMs = Math.min(...this.#oneOffIds().map(remainingMs));
    return Number.isFinite(nextMs) ? Math.max(0, nextMs) : undefined;
  }

  /** Returns the IDs of the temporary services of `davit run`. Only they have the field `oneOffSourceId`. */
  #oneOffIds(): readonly string[] {
    return [...this.context.queue.state.service.values()].flatMap(({ id, oneOffSourceId }) =>
      oneOffSourceId === undefined ? [] : id,
    );
  }
}
