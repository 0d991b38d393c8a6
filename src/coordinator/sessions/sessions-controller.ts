// Opens a session (the connection to a node's agent) with every node when the coordinator starts. Closes the sessions
// when the coordinator stops. In between, `Sessions` handles reconnects.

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
