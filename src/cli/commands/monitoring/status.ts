// Defines `davit status`, which shows the problems that the coordinator has found. With `--verbose`, the command also
// shows the state of the coordinator's controllers (its background loops).

import { buildCommand } from "@stricli/core";
import { formatDuration } from "#client/units.ts";
import { DavitError } from "#core/base/errors.ts";
import { RUNTIME_DIR } from "#ssh/base/paths.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, parsedFlag } from "../../base/flags.ts";
import {
  NoLocalCoordinatorError,
  nodeWithoutCoordinator,
  showLocalNode,
  showWaitingVolumes,
} from "../../operations/nodes/local-node.ts";
import { waitForHealthyServices } from "../../operations/wait/healthy-services.ts";
import { createColorizer } from "../../render/color.ts";
import { renderAsleep, renderBackups, renderControllers, renderProblems } from "../../render/status.ts";
import { tableWidth } from "../../render/table.ts";

const NO_NODES_HINT =
  "Add one with `davit node add`. If you expected nodes, you are connected to the wrong coordinator: check DAVIT_HOST and `davit context ls`, and stop any `davit up` process that runs in addition to the installed service";

/** Longer than the wait for dependencies after a reboot, and as long as a start may take by default. */
const DEFAULT_TIMEOUT_MS = 600_000;

type StatusFlags = {
  readonly wait: boolean;
  readonly timeout?: number;
  readonly verbose: boolean;
  readonly json: boolean;
};

export const status = buildCommand<StatusFlags, [], CliContext>({
  docs: {
    brief: "show the problems of the cluster, and what to do about them",
    fullDescription:
      "Shows the problems of nodes, services, jobs, volumes, certificates, tokens and the coordinator, each with its reason and remedy, and names the data without a backup. The exit code is 0 even if there are problems. With --wait, it first waits until the services that should run have all their tasks healthy, and exits with 5 if they do not in time. With a token for one stack, it shows only the problems of that stack. On a node without a coordinator, it shows whether that node is connected, and exits with 5 if not.",
  },
  parameters: {
    flags: {
      wait: booleanFlag("wait until all services that should run are healthy"),
      timeout: parsedFlag("TIME", parseDuration, "how long --wait waits (default: 10m)"),
      verbose: booleanFlag("also show each controller with its last result"),
      json: JSON_FLAG,
    },
  },
  async func(flags) {
    const { wait, timeout: timeoutMs = DEFAULT_TIMEOUT_MS } = flags;
    if (flags.timeout !== undefined && !wait) throw new DavitError("invalid_input", "--timeout needs --wait");
    const unhealthy = wait ? await waitForHealthyServices(this, timeoutMs) : [];
    if (unhealthy === undefined) return;
    await showStatus(this, flags);
    if (unhealthy.length > 0)
      throw new DavitError("timeout", `not healthy after ${formatDuration(timeoutMs)}: ${unhealthy.join(", ")}`, {
        hint: "`davit ps` shows their tasks. For a slow start, wait longer with --timeout",
      });
  },
});

async function showStatus(context: CliContext, { verbose, json }: StatusFlags): Promise<void> {
  const client = await context
    .client()
    .catch((error: unknown) => (error instanceof NoLocalCoordinatorError ? error : Promise.reject(error)));
  if (client instanceof NoLocalCoordinatorError)
    return await showLocalNode(context, { name: client.nodeName, runtimeDir: RUNTIME_DIR }, json);
  const view = await client("GET /v1/status").catch(async (cause: unknown) => {
    const node = nodeWithoutCoordinator(context, cause);
    if (node !== undefined) await showWaitingVolumes(context, node);
    throw cause;
  });
  if (json) return printJson(context, view);
  const paint = createColorizer(context.hasColor.stdout);
  printResult(context, renderProblems(view, paint));
  for (const text of [renderAsleep(view), renderBackups(view, context.nowMs())])
    if (text !== "") printResult(context, `\n${text}`);
  if (view.problems.length === 0 && view.stack === undefined && (await client("GET /v1/nodes")).length === 0)
    printInfo(context, `warning: this cluster has no nodes. ${NO_NODES_HINT}`);
  if (!verbose) return;
  if (view.stack === undefined)
    printResult(context, `\n${renderControllers(view.controllers, context.nowMs(), paint, tableWidth(context))}`);
  else printInfo(context, "warning: a token for one stack cannot see the controllers");
}
