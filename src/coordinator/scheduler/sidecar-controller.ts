// Keeps the number of replicas of each sidecar equal to that of its main service. A sidecar is a service that shares
// the network of another service (`network_mode: service:NAME`). The controller checks at start-up and after each
// change to a service.

import { scaleSidecars } from "#core/commands/services/sidecars.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

export class SidecarController extends Controller {
  constructor(context: ControllerContext) {
    super(context, { name: "sidecars", wakeOn: ({ kind }) => kind === "service" });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (scaleSidecars(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => scaleSidecars(state, clock.nowMs()));
    return undefined;
  }
}
