// Keeps a node marked as the default manager, so that Swarm's `node.role == manager` works before a user has promoted a
// node. The controller checks at start-up, and after each change to a node or to a service's specification.

import { chooseDefaultManager } from "#core/commands/nodes/nodes.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

export class DefaultManagerController extends Controller {
  readonly #ownNodeId: () => string | undefined;

  /** `ownNodeId` returns the ID of the node on the coordinator's machine, if there is one. */
  constructor(context: ControllerContext, ownNodeId: () => string | undefined) {
    super(context, {
      name: "default-manager",
      // A join may store the node before it writes the node's ID to the host. The node's first status report comes
      // after both steps, so the controller also wakes on `nodeStatus`.
      wakeOn: ({ kind }) => kind === "node" || kind === "nodeStatus" || kind === "serviceVersion",
    });
    this.#ownNodeId = ownNodeId;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue } = this.context;
    const nodeId = this.#ownNodeId();
    if (chooseDefaultManager(queue.state, nodeId).changes.length > 0)
      await queue.commit((state) => chooseDefaultManager(state, nodeId));
    return undefined;
  }
}
