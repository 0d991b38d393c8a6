// Opens the sessions with all nodes when the coordinator starts, and closes them when it stops. In between, `Sessions`
// handles reconnects.

import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Sessions } from "./sessions.ts";

export class SessionsController extends Controller {
  readonly #sessions: Sessions;

  constructor(context: ControllerContext, sessions: Sessions) {
    super(context, { name: "sessions" });
    this.#sessions = sessions;
  }

  protected override reconcile(): NextRunMs {
    this.#sessions.sync();
    return undefined;
  }

  override stop(reason = "the coordinator is stopping"): void {
    super.stop();
    this.#sessions.stop(reason);
  }
}
