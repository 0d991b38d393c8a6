// Defines the short `davit node` commands. `add`, `check`, `drain`, `rm` and `update` have their own files.

import { buildCommand } from "@stricli/core";
import { formatAge, formatDuration } from "#client/units.ts";
import type { VersionView } from "#contract/cluster/system.ts";
import type { JoiningHostView, NodeView, OpenInvitationView, RemovedNodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { protocolOf } from "#core/model/features.ts";
import { conditionLabels } from "#core/model/nodes/node-conditions.ts";
import type { Availability } from "#core/model/records.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { parseLabelChanges } from "../../base/labels.ts";
import { completeNodeNames, NODE_REF, variadicRefArgument } from "../../base/refs.ts";
import { type Colorize, createColorizer, noColor } from "../../render/color.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { nodeAdd } from "./add.ts";
import { nodeCheck } from "./check.ts";
import { nodeDrain } from "./drain.ts";
import { nodeInvite } from "./join.ts";
import { nodeRm } from "./rm.ts";
import { suggestRebalance } from "./suggest-rebalance.ts";
import { nodeUpdate } from "./update.ts";

async function setAvailability(context: CliContext, ref: string, availability: Availability): Promise<NodeView> {
  const client = await context.client();
  return await client("PATCH /v1/nodes/{ref}", { ref, body: { availability } });
}

/** davit node ls */
const nodeLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the nodes" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const nodes = await client("GET /v1/nodes");
    if (json) return printJson(this, nodes);
    const joins = await client("GET /v1/joins");
    // A host gets its node record shortly before its join ends, so avoid listing it twice.
    const joiningHosts = joins.filter(({ address }) => !nodes.some((node) => node.address === address));
    if (nodes.length + joiningHosts.length === 0)
      printResult(this, "there are no nodes yet; add one with `davit node add user@host`");
    else {
      const coordinator = await client("GET /v1/version");
      printResult(
        this,
        renderNodes(
          [...nodes, ...joiningHosts],
          coordinator,
          this.nowMs(),
          createColorizer(this.hasColor.stdout),
          tableWidth(this),
        ),
      );
    }
    for (const removedNode of await client("GET /v1/removed-nodes")) {
      const line = renderRemovedNode(removedNode);
      if (line !== "") printInfo(this, line);
    }
    for (const invitation of await client("GET /v1/node-invitations"))
      printInfo(this, renderInvitation(invitation, this.nowMs()));
  },
});

function renderInvitation({ name, site, expiresAt }: OpenInvitationView, nowMs: number): string {
  const remaining = formatDuration(Math.max(0, Date.parse(expiresAt) - nowMs));
  return `${name} is invited to site ${site} for another ${remaining}; \`davit node invite ${name} --revoke\` ends that`;
}

/** Formats a notice about a removed node. Returns "" if its host has been cleaned up. */
export function renderRemovedNode({ name, address, state, message }: RemovedNodeView): string {
  const reason = message === "" ? "" : ` (${message})`;
  if (state === "cleaning")
    return `${name} (${address}) is removed; its host is cleaned up when it is reachable: until then old containers may run there${reason}`;
  if (state === "given_up")
    return `${name} (${address}) is removed, but its host was not cleaned, and davit no longer tries${reason}. Add the host again, or run \`davit node rm ${name}\` to hide this notice`;
  return "";
}

/** Renders the table of nodes and of hosts that are still joining. */
export function renderNodes(
  nodes: readonly (NodeView | JoiningHostView)[],
  coordinator: Pick<VersionView, "version" | "protocol">,
  nowMs: number,
  paint: Colorize = noColor,
  width?: number,
): string {
  return renderTable(
    ["NAME", "ADDRESS", "STATE", "AVAILABILITY", "TASKS", "CPU", "MEMORY", "DOCKER", "LABELS", "MESSAGE"],
    nodes.map((node) =>
      "steps" in node ? joiningHostRow(node, nowMs, paint) : nodeRow(node, coordinator, nowMs, paint),
    ),
    width,
    ["DOCKER"],
  );
}

/** Returns a node's table row. */
function nodeRow(
  node: NodeView,
  coordinator: Pick<VersionView, "version" | "protocol">,
  nowMs: number,
  paint: Colorize,
): readonly string[] {
  return [
    node.name,
    node.edge === undefined ? node.address : `${node.address} in ${node.edge.site}`,
    paint(
      node.presence === "ready" && (node.conditions ?? node.engineTrouble) === undefined ? "good" : "bad",
      formatNodeState(node, nowMs),
    ),
    node.availability,
    String(node.tasks),
    node.measured === undefined ? "-" : `${Math.round(node.measured.cpuFraction * 100)} %`,
    node.measured === undefined
      ? "-"
      : `${formatBytes(node.measured.memoryUsedBytes)} of ${formatBytes(node.resources.memoryBytes)}`,
    node.engineVersion,
    Object.entries(node.labels)
      .map(([key, value]) => `${key}=${value}`)
      .join(","),
    [describeRemoval(node), node.message, describeEdgeUpgrade(node) ?? describeVersionMismatch(node, coordinator)]
      .filter((text) => text !== "")
      .join("; "),
  ];
}

function describeRemoval({ name, isBeingRemoved }: NodeView): string {
  return isBeingRemoved === true
    ? `being removed (\`davit node activate ${name}\` cancels that while it has tasks)`
    : "";
}

function describeEdgeUpgrade({ edge }: NodeView): string | undefined {
  return edge?.upgrade && `upgrade${edge.upgrade.hasFailed ? " failed" : ""}: ${edge.upgrade.message}`;
}

function joiningHostRow({ name = "-", address, startedAt, steps }: JoiningHostView, nowMs: number, paint: Colorize) {
  const state = paint("quiet", `joining (${formatAge(startedAt, nowMs)})`);
  const message = steps.map((progress) => `${progress.step}: ${progress.message}`).join("; ");
  return [name, address, state, "-", "-", "-", "-", "-", "", message];
}

/**
 * Describes a version difference between agent and coordinator, as during an upgrade. Returns "" if there is none, or
 * if the node's own message already reports it.
 */
function describeVersionMismatch(node: NodeView, coordinator: Pick<VersionView, "version" | "protocol">): string {
  const { agentVersion, needsUpgrade } = node;
  const protocol = protocolOf(node);
  const isSameVersion = agentVersion === coordinator.version && protocol === coordinator.protocol;
  if (isSameVersion || agentVersion === "" || needsUpgrade === true) return "";
  const [agentLabel, coordinatorLabel] =
    agentVersion === coordinator.version
      ? [`${agentVersion} (protocol ${protocol})`, `${coordinator.version} (protocol ${coordinator.protocol})`]
      : [agentVersion, coordinator.version];
  return `agent ${agentLabel}, coordinator ${coordinatorLabel}: run \`davit upgrade\``;
}

/** Formats the STATE column. */
function formatNodeState(node: NodeView, nowMs: number): string {
  if (node.conditions !== undefined) return conditionLabels(node.conditions);
  if (node.engineTrouble !== undefined) return "engine down";
  return node.presence + (node.unseenSince === undefined ? "" : ` (${formatAge(node.unseenSince, nowMs)})`);
}

/** Parses a JSON string, such as the agent's key, so that it is printed as fields. Returns other text unchanged. */
function parseJsonOrKeep(jsonText: string): unknown {
  try {
    return JSON.parse(jsonText);
  } catch {
    return jsonText;
  }
}

type InspectFlags = { readonly agent: boolean; readonly json: boolean };

/** davit node inspect: prints one node as JSON. With --agent it includes the state that the node's agent reports. */
const nodeInspect = buildCommand<InspectFlags, [string], CliContext>({
  docs: { brief: "show one node as JSON" },
  parameters: {
    positional: NODE_REF,
    flags: {
      agent: booleanFlag("include the state that the node itself reports"),
      json: booleanFlag("print the unmodified API response, for scripts"),
    },
  },
  async func({ agent, json }, ref) {
    const client = await this.client();
    const node = await client("GET /v1/nodes/{ref}", { ref });
    const output = json ? node : { ...node, agentKey: parseJsonOrKeep(node.agentKey) };
    printJson(this, agent ? { ...output, agent: await client("GET /v1/nodes/{ref}/state", { ref }) } : output);
  },
});

/** davit node label NODE k=v k- */
const nodeLabel = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "set (k=v) or remove (k-) labels of a node" },
  parameters: {
    positional: { ...variadicRefArgument("NODE K=V|K-", "a node, then labels", completeNodeNames), minimum: 2 },
    flags: {},
  },
  async func(_flags, ref = "", ...labelArguments) {
    if (/[=-]$|=/.test(ref))
      throw new DavitError("invalid_input", `'${ref}' is not a node: name the node first, then its labels`);
    const client = await this.client();
    const node = await client("PATCH /v1/nodes/{ref}", { ref, body: { labels: parseLabelChanges(labelArguments) } });
    const labels = Object.entries(node.labels).map(([key, value]) => `${key}=${value}`);
    printResult(this, `${node.name}: ${labels.join(" ") || "no labels"}`);
  },
});

/** davit node pause: stops placing new tasks on a node. Running tasks stay. */
const nodePause = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "place no new tasks on a node; its current tasks keep running" },
  parameters: { positional: NODE_REF, flags: {} },
  async func(_flags, ref) {
    const { name } = await setAvailability(this, ref, "pause");
    printResult(this, `${name} keeps its tasks and gets no new ones; \`davit node activate ${name}\` undoes it`);
  },
});

/** `davit node activate` allows new tasks on a node again, after `pause`, `drain` or `confirm-dead`. */
const nodeActivate = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "allow new tasks on a node again, after pause, drain or confirm-dead" },
  parameters: { positional: NODE_REF, flags: {} },
  async func(_flags, ref) {
    const { name } = await setAvailability(this, ref, "active");
    printResult(this, `${name} gets tasks again; tasks that have moved away stay where they are`);
    await suggestRebalance(this);
  },
});

/**
 * davit node confirm-dead: the user confirms that the host is off. Its tasks are replaced immediately, and the node no
 * longer counts as an unresponsive node that may return.
 */
const nodeConfirmDead = buildCommand<{ readonly yes: boolean }, [string], CliContext>({
  docs: {
    brief: "confirm that an unreachable node is off, so that its tasks start on other nodes now",
    fullDescription:
      "Confirm that an unreachable node is off, so that its tasks start on other nodes now. Make sure that the host is off: otherwise its tasks run twice, also those with on_lease_lost: stop.",
  },
  parameters: {
    positional: NODE_REF,
    flags: { yes: booleanFlag("no effect: the command is the confirmation") },
    aliases: { y: "yes" },
  },
  async func(_flags, ref) {
    const client = await this.client();
    try {
      const node = await client("POST /v1/nodes/{ref}/confirm-dead", { ref });
      printResult(this, `${node.name} is marked as dead; \`davit node activate ${node.name}\` undoes it`);
      printInfo(this, "if its host is not off, its tasks now run twice, also those with on_lease_lost: stop");
    } catch (error) {
      if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
      // The host may have no node record. This happens if the coordinator was restored from a backup and the host
      // joined after that backup was made, or was removed since.
      await client("POST /v1/unknown-hosts/{ref}/confirm-dead", { ref }).catch(() => Promise.reject(error));
      printResult(this, `${ref} is marked as dead; volumes no longer wait for it`);
    }
  },
});

export const NODE_COMMANDS: Commands = {
  add: nodeAdd,
  invite: nodeInvite,
  ls: nodeLs,
  inspect: nodeInspect,
  check: nodeCheck,
  label: nodeLabel,
  pause: nodePause,
  drain: nodeDrain,
  activate: nodeActivate,
  update: nodeUpdate,
  confirmDead: nodeConfirmDead,
  rm: nodeRm,
};
