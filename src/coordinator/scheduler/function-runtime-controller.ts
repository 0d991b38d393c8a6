// Restarts serverless functions after an upgrade has installed a new function runtime on the nodes. A serverless
// function is a service that runs a source file instead of an image. The controller checks at start-up and after each
// change to a node.

import { syncFunctionRuntime } from "#core/commands/services/function-runtime.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

export class FunctionRuntimeController extends Controller {
  constructor(context: ControllerContext) {
    super(context, { name: "function-runtime", wakeOn: ({ kind }) => kind === "nodeStatus" || kind === "node" });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    while (syncFunctionRuntime(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => syncFunctionRuntime(state, clock.nowMs()));
    return undefined;
  }
}
