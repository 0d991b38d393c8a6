// Defines `davit status`, which shows the problems that the coordinator has found. With `--verbose`, the command also
// shows the state of the coordinator's controllers (its background loops).

import { buildCommand } from "@stricli/core";
import { RUNTIME_DIR } from "#ssh/base/paths.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import {
  NoLocalCoordinatorError,
  nodeWithoutCoordinator,
  showLocalNode,
  showWaitingVolumes,
} from "../../operations/nodes/local-node.ts";
import { createColorizer } from "../../render/color.ts";
import { renderBackups, renderControllers, renderProblems } from "../../render/status.ts";
import { tableWidth } from "../../render/table.ts";

const NO_NODES_HINT =
  "Add one with `davit node add`. If you expected nodes, you are connected to the wrong coordinator: check DAVIT_HOST and `davit context ls`, and stop any `davit up` process that runs in addition to the installed service";

export const status = buildCommand<{ readonly verbose: boolean; readonly json: boolean }, [], CliContext>({
  docs: {
    brief: "show the problems of the cluster, and what to do about them",
    fullDescription:
      "Shows the problems of nodes, services, jobs, volumes, certificates, tokens and the coordinator, each with its reason and remedy, and names the data without a backup. The exit code is 0 even if there are problems. With a token for one stack, it shows only the problems of that stack. On a node without a coordinator, it shows whether that node is connected, and exits with 5 if not.",
  },
  parameters: {
    flags: {
      verbose: booleanFlag("also show each controller with its last result"),
      json: JSON_FLAG,
    },
  },
  async func({ verbose, json }) {
    const client = await this.client().catch((error: unknown) =>
      error instanceof NoLocalCoordinatorError ? error : Promise.reject(error),
    );
    if (client instanceof NoLocalCoordinatorError)
      return await showLocalNode(this, { name: client.nodeName, runtimeDir: RUNTIME_DIR }, json);
    const view = await client("GET /v1/status").catch(async (cause: unknown) => {
      const node = nodeWithoutCoordinator(this, cause);
      if (node !== undefined) await showWaitingVolumes(this, node);
      throw cause;
    });
    if (json) return printJson(this, view);
    const paint = createColorizer(this.hasColor.stdout);
    printResult(this, renderProblems(view, paint));
    const backups = renderBackups(view, this.nowMs());
    if (backups !== "") printResult(this, `\n${backups}`);
    if (view.problems.length === 0 && view.stack === undefined && (await client("GET /v1/nodes")).length === 0)
      printInfo(this, `warning: this cluster has no nodes. ${NO_NODES_HINT}`);
    if (!verbose) return;
    if (view.stack === undefined)
      printResult(this, `\n${renderControllers(view.controllers, this.nowMs(), paint, tableWidth(this))}`);
    else printInfo(this, "warning: a token for one stack cannot see the controllers");
  },
});
