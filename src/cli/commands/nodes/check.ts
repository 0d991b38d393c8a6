// Defines `davit node check`, which tests the mesh (the network between nodes), one pair of nodes at a time, and
// explains the problems it finds.

import { buildCommand } from "@stricli/core";
import type { NodeView, PeerCheckView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { booleanFlag } from "../../base/flags.ts";
import { checkPair, findingOf } from "../../operations/nodes/check-pair.ts";
import { type Colorize, createColorizer, noColor } from "../../render/color.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

type Flags = { readonly all: boolean; readonly throughput: boolean; readonly json: boolean };
type Pair = readonly [from: NodeView, to: NodeView];

export const nodeCheck = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "test the network between nodes",
    fullDescription:
      "Tests the encrypted network between nodes in both directions: round-trip time, packet loss, whether full-size packets arrive and, with --throughput, the speed of one connection. If you name one node, it tests that node's connections to all others. It explains each problem and how to repair it.",
  },
  parameters: {
    positional: { kind: "array", parameter: { placeholder: "node", brief: "nodes to check", parse: String } },
    flags: {
      all: booleanFlag("test the connections between all nodes"),
      throughput: booleanFlag("measure the speed, which saturates each connection for a second"),
      json: JSON_FLAG,
    },
  },
  func: check,
});

async function check(this: CliContext, flags: Flags, ...refs: string[]): Promise<void> {
  const client = await this.client();
  const allNodes = await client("GET /v1/nodes");
  const namedNodes = await Promise.all(refs.map((ref) => client("GET /v1/nodes/{ref}", { ref })));
  const offlineNodes = allNodes.filter(
    ({ id, edge, presence }) =>
      edge !== undefined && presence !== "ready" && !namedNodes.some((node) => node.id === id),
  );
  const selectedPairs = selectPairs(allNodes, namedNodes, flags.all);
  for (const { name } of offlineNodes.filter((node) => selectedPairs.some((pair) => pair.includes(node))))
    printInfo(this, `${name} is not checked: it is an edge node that is offline`);
  const pairs = selectedPairs.filter((pair) => pair.every((node) => !offlineNodes.includes(node)));
  const checks: PeerCheckView[] = [];
  for (const [from, to] of pairs) {
    if (!flags.json) printInfo(this, `${from.name} to ${to.name} …`);
    checks.push(
      await checkPair(from, to, () =>
        client("POST /v1/nodes/{ref}/check", { ref: from.id, peer: to.id, throughput: flags.throughput }),
      ),
    );
  }
  if (flags.json) printJson(this, checks);
  else printResult(this, renderChecks(checks, createColorizer(this.hasColor.stdout), tableWidth(this)));
  for (const fault of describeUndetectedFaults(await client("GET /v1/nodes"), checks))
    printInfo(this, `warning: ${fault}`);
  if (checks.some(({ verdict }) => verdict === "bad")) this.process.exitCode = EXIT.failed;
}

/**
 * Describes the mesh faults of nodes that have passed all their checks. The checks send packets from host to host, so
 * they cannot detect a firewall that drops only the traffic of containers.
 */
function describeUndetectedFaults(
  nodes: readonly Pick<NodeView, "name" | "conditions">[],
  checks: readonly Pick<PeerCheckView, "from" | "to" | "verdict">[],
): readonly string[] {
  return nodes.flatMap(({ name, conditions = [] }) => {
    const ownChecks = checks.filter(({ from, to }) => from === name || to === name);
    const fault = conditions.find((condition) => condition.name === "mesh");
    if (fault === undefined || ownChecks.length === 0 || ownChecks.some(({ verdict }) => verdict === "bad")) return [];
    return [`${name} passes these checks, but its mesh is still reported as down: ${fault.reason}`];
  });
}

/** Returns the directed pairs of nodes to test. Throws `invalid_input` if there are none. */
export function selectPairs(
  allNodes: readonly NodeView[],
  namedNodes: readonly NodeView[],
  shouldCheckAll: boolean,
): readonly Pair[] {
  if (namedNodes.length === 0 && !shouldCheckAll)
    throw new DavitError("invalid_input", "no node is given", {
      hint: "run `davit node check --all`, or name the nodes to check",
    });
  if (allNodes.length === 0)
    throw new DavitError("invalid_input", "cannot check the network: there are no nodes", {
      hint: "add some with `davit node add user@host`",
    });
  const singleNode = namedNodes.length === 1 ? namedNodes[0] : undefined;
  const candidates = shouldCheckAll || singleNode !== undefined ? allNodes : namedNodes;
  const pairs = candidates.flatMap((from) =>
    candidates.filter((to) => to.id !== from.id).map((to): Pair => [from, to]),
  );
  const selectedPairs = pairs.filter(
    ([from, to]) => shouldCheckAll || singleNode === undefined || from.id === singleNode.id || to.id === singleNode.id,
  );
  if (selectedPairs.length === 0)
    throw new DavitError("invalid_input", "cannot check the network: there is only one node", {
      hint: "add another one with `davit node add user@host`",
    });
  return selectedPairs;
}

export function renderChecks(checks: readonly PeerCheckView[], colorize: Colorize = noColor, width?: number): string {
  const rows = checks.map((result) => [
    result.from,
    result.to,
    colorize(result.verdict === "good" ? "good" : "bad", result.verdict),
    result.latencyMs === undefined ? "-" : `${result.latencyMs.toFixed(2)} ms`,
    `${Math.round(result.loss * 100)} %`,
    result.mtu === 0 ? "-" : `${result.mtu}${result.carriesFullPackets ? "" : " lost"}`,
    result.bitsPerSecond === undefined ? "-" : `${(result.bitsPerSecond / 1e6).toFixed(0)} Mbit/s`,
  ]);
  const table = renderTable(["FROM", "TO", "VERDICT", "ROUND TRIP", "LOSS", "MTU", "THROUGHPUT"], rows, width);
  const failedChecks = checks.filter(({ problem }) => problem !== "");
  const explanations = failedChecks.map(findingOf).map(({ message, hint }) => `${message}\n  hint: ${hint}`);
  return [table, ...explanations].join("\n");
}
