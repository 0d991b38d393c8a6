// Compares the nodes' runtimes for functions whenever something about a node is committed, and once at the start.

import { followRuntime } from "../../core/commands/function-runtime.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

export class FunctionRuntimeLoop extends Controller {
  constructor(context: ControllerContext) {
    super(context, { name: "function-runtime", wakeOn: ({ kind }) => kind === "nodeStatus" || kind === "node" });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (followRuntime(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => followRuntime(state, clock.nowMs()));
    return undefined;
  }
}
