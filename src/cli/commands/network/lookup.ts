// Defines `davit lookup SERVICE`, which shows the address of a service and which of its tasks receive new connections.

import { buildCommand } from "@stricli/core";
import type { EndpointsView } from "#contract/services/services.ts";
import { type CliContext, JSON_FLAG, printResult, printJson } from "../../base/context.ts";
import { singleServiceArgument } from "../../operations/project/short-names.ts";
import { type Colorize, createColorizer, noColor } from "../../render/color.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

export const lookup = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: {
    brief: "show the address of a service, and which of its tasks get new connections",
    fullDescription:
      "Shows the address of a service, and which of its tasks get new connections. The column TRAFFIC says yes if the task gets new connections, waiting if it is not ready or its node is lost, and no if it is stopping. If no task is ready, connections go to the tasks that were ready when their node was lost.",
  },
  parameters: {
    positional: singleServiceArgument("read", "SERVICE", "name, ID or start of the ID"),
    flags: { json: JSON_FLAG },
  },
  async func({ json }, ref) {
    const client = await this.client();
    const view = await client("GET /v1/services/{ref}/endpoints", { ref });
    if (json) printJson(this, view);
    else printResult(this, renderEndpoints(view, createColorizer(this.hasColor.stdout), tableWidth(this)));
  },
});

/** Labels for an endpoint's load-balancing state: "in" rotation, "waiting" until it is ready, or "out" of rotation. */
const TRAFFIC_LABELS = { in: "yes", waiting: "waiting", out: "no" } as const;

export function renderEndpoints(
  { service, address, ports, endpoints }: EndpointsView,
  paint: Colorize = noColor,
  width?: number,
): string {
  const addressText =
    address === undefined ? "has no address of its own: its name resolves to its tasks" : `has the address ${address}`;
  const published = ports.map((port) => `${port.published}:${port.target}/${port.protocol}`).join(", ");
  const heading = `${service} ${addressText}${published === "" ? "" : `, published on ${published}`}`;
  if (endpoints.length === 0) return `${heading}; none of its tasks is running`;
  const rows = endpoints.map(({ task, node, address: taskAddress, weight, standing: state }) => [
    task,
    node,
    taskAddress,
    String(weight),
    paint(state === "in" ? "good" : "bad", TRAFFIC_LABELS[state]),
  ]);
  return `${heading}\n\n${renderTable(["TASK", "NODE", "ADDRESS", "WEIGHT", "TRAFFIC"], rows, width)}`;
}
