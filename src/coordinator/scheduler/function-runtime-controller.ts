// Restarts functions (services that run a source file instead of an image) once an upgrade has installed a new function
// runtime on the nodes. Checks at start-up and after each change to a node.

import { syncFunctionRuntime } from "../../core/commands/function-runtime.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

export class FunctionRuntimeController extends Controller {
  constructor(context: ControllerContext) {
    super(context, { name: "function-runtime", wakeOn: ({ kind }) => kind === "nodeStatus" || kind === "node" });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (syncFunctionRuntime(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => syncFunctionRuntime(state, clock.nowMs()));
    return undefined;
  }
}
