// Writes an event when a cluster problem (as `davit status` shows it) starts and when it ends. The controller polls,
// because many problems start or end without a commit. After a restart, it finds the open problems in the stored
// events.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { DiskFullError } from "#core/base/errors.ts";
import { applyProblemEvents, type OpenProblems, problemEvents } from "#core/problems/problem-events.ts";
import type { Store } from "#ports/store.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const CHECK_INTERVAL_MS = 10_000;
/** Right after a start of the coordinator, all nodes appear unresponsive, because none has reconnected yet. */
const FIRST_CHECK_AFTER_MS = 20_000;

type ProblemLogInput = {
  readonly store: Pick<Store, "events">;
  readonly problems: () => readonly ClusterProblem[];
};

export class ProblemLogController extends Controller {
  readonly #input: ProblemLogInput;
  #openProblems: OpenProblems | undefined;

  constructor(context: ControllerContext, input: ProblemLogInput) {
    super(context, { name: "problem-log", firstRunAfterMs: FIRST_CHECK_AFTER_MS, retryMs: CHECK_INTERVAL_MS });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { store, problems } = this.#input;
    this.#openProblems ??= applyProblemEvents(new Map(), (await store.events(0, Number.MAX_SAFE_INTEGER)).events);
    const events = problemEvents(this.#openProblems, problems());
    if (events.length === 0) return CHECK_INTERVAL_MS;
    try {
      const committed = await this.context.queue.commit(() => ({ changes: [], events, result: undefined }));
      // Committed events have their stack. The end of a problem inherits it, and so is kept at least as long as its start.
      this.#openProblems = applyProblemEvents(this.#openProblems, committed.events);
    } catch (error) {
      // A full disk is reported separately. The next check tries again.
      if (!(error instanceof DiskFullError)) throw error;
    }
    return CHECK_INTERVAL_MS;
  }
}
