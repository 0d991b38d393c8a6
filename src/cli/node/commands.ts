// Defines the short `davit node` commands. `add`, `check`, `drain` and `rm` have their own files.

import { buildCommand } from "@stricli/core";
import { listIfSupported } from "../../client/client.ts";
import { NODE_ROLES } from "../../contract/constants.ts";
import type { JoiningHostView, NodePatch, NodeView, RemovedNodeView } from "../../contract/nodes.ts";
import { conditionLabels } from "../../core/model/node-conditions.ts";
import type { VersionView } from "../../contract/system.ts";
import { DavitError } from "../../core/model/errors.ts";
import { parseMeshEndpoint } from "../../core/model/mesh-endpoint.ts";
import type { Availability } from "../../core/model/records.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../context.ts";
import { parseLabelChanges } from "../labels.ts";
import { variadicRefArgument, completeNodeNames, singleRefArgument } from "../refs.ts";
import { type Colorize, createColorizer, noColor } from "../render/color.ts";
import { renderTable } from "../render/table.ts";
import { formatAge, formatBytes } from "../render/units.ts";
import { nodeAdd } from "./add.ts";
import { nodeCheck } from "./check.ts";
import { nodeDrain } from "./drain.ts";
import { nodeRm } from "./rm.ts";
import { suggestRebalance } from "./suggest-rebalance.ts";

/** The NODE argument that most of these commands take. */
const NODE_REF = singleRefArgument("NODE", "name, ID or start of the ID", completeNodeNames);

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
    const joins = await listIfSupported(client("GET /v1/joins"));
    // A host gets its node record shortly before its join ends, so avoid listing it twice.
    const joiningHosts = joins.filter(({ address }) => !nodes.some((node) => node.address === address));
    if (nodes.length + joiningHosts.length === 0)
      printResult(this, "there are no nodes yet; add one with davit node add user@host");
    else {
      const coordinator = await client("GET /v1/version");
      printResult(
        this,
        renderNodes([...nodes, ...joiningHosts], coordinator, this.nowMs(), createColorizer(this.hasColor.stdout)),
      );
    }
    for (const removedNode of await listIfSupported(client("GET /v1/removed-nodes"))) {
      const line = renderRemovedNode(removedNode);
      if (line !== "") printInfo(this, line);
    }
  },
});

/** Formats a notice about a removed node. Returns "" if its host has been cleaned up. */
export function renderRemovedNode({ name, address, state, message }: RemovedNodeView): string {
  const reason = message === "" ? "" : ` (${message})`;
  if (state === "cleaning")
    return `${name} (${address}) is removed; its host is cleaned up when it is reachable: until then old containers may run there${reason}`;
  if (state === "given_up")
    return `${name} (${address}) is removed, but its host was not cleaned, and davit no longer tries${reason}. Add the host again, or run davit node rm ${name} to hide this notice`;
  return "";
}

/** Renders the table of nodes and of hosts that are still joining. */
export function renderNodes(
  nodes: readonly (NodeView | JoiningHostView)[],
  coordinator: Pick<VersionView, "version" | "protocol">,
  nowMs: number,
  paint: Colorize = noColor,
): string {
  return renderTable(
    ["NAME", "ADDRESS", "STATE", "AVAILABILITY", "TASKS", "CPU", "MEMORY", "DOCKER", "LABELS", "MESSAGE"],
    nodes.map((node) =>
      "steps" in node ? joiningHostRow(node, nowMs, paint) : nodeRow(node, coordinator, nowMs, paint),
    ),
  );
}

/** Returns a node's table row.  */
function nodeRow(
  node: NodeView,
  coordinator: Pick<VersionView, "version" | "protocol">,
  nowMs: number,
  paint: Colorize,
): readonly string[] {
  return [
    node.name,
    node.address,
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
    [node.message, describeVersionMismatch(node, coordinator)].filter((text) => text !== "").join("; "),
  ];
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
function describeVersionMismatch(
  { agentVersion, protocol = 1, needsUpgrade }: NodeView,
  coordinator: Pick<VersionView, "version" | "protocol">,
): string {
  const isSameVersion = agentVersion === coordinator.version && protocol === coordinator.protocol;
  if (isSameVersion || agentVersion === "" || needsUpgrade === true) return "";
  const [agentLabel, coordinatorLabel] =
    agentVersion === coordinator.version
      ? [`${agentVersion} (protocol ${protocol})`, `${coordinator.version} (protocol ${coordinator.protocol})`]
      : [agentVersion, coordinator.version];
  return `agent ${agentLabel}, coordinator ${coordinatorLabel}: run davit upgrade`;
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
      agent: { kind: "boolean", brief: "include the state that the node itself reports", default: false },
      json: { kind: "boolean", brief: "print the unmodified API response, for scripts", default: false },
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
    printResult(this, `${name} keeps its tasks and gets no new ones; davit node activate ${name} undoes it`);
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

type UpdateFlags = {
  readonly address?: string;
  readonly hostKey?: string;
  readonly name?: string;
  readonly role?: NonNullable<NodePatch["role"]>;
  readonly endpoint?: string;
  readonly generic?: readonly string[];
};

/** davit node update NODE --address host[:port] --endpoint host[:port] --name NAME --generic gpu=2 */
const nodeUpdate = buildCommand<UpdateFlags, [string], CliContext>({
  docs: { brief: "change a node's address, host key, endpoint, name, role or generic resources" },
  parameters: {
    positional: NODE_REF,
    flags: {
      address: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "new SSH address of the node",
        placeholder: "HOST[:PORT]",
      },
      hostKey: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "accept the new SSH host key with this fingerprint, as ssh-keygen -lf prints it on the host",
        placeholder: "SHA256:…",
      },
      name: { kind: "parsed", parse: String, optional: true, brief: "its new name", placeholder: "NAME" },
      role: {
        kind: "enum",
        values: NODE_ROLES,
        optional: true,
        brief: "the value of node.role in placement constraints; it has no other effect",
      },
      endpoint: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "address that other nodes use to reach this node, for example behind NAT; 'none' resets it",
        placeholder: "HOST[:PORT]",
      },
      generic: {
        kind: "parsed",
        parse: String,
        variadic: true,
        optional: true,
        brief: "a generic resource that services can reserve: a number (gpu=2) or IDs (gpu=ID,ID); 'gpu-' removes it",
        placeholder: "KIND=N|KIND=ID,ID|KIND-",
      },
    },
  },
  async func(flags, ref) {
    if (Object.values(flags).every((flag) => flag === undefined))
      throw new DavitError(
        "invalid_input",
        "nothing to change: give --address, --host-key, --endpoint, --name, --role or --generic",
      );
    const patch: NodePatch = {
      ...(flags.name === undefined ? {} : { name: flags.name }),
      ...(flags.role === undefined ? {} : { role: flags.role }),
      ...(flags.hostKey === undefined ? {} : { hostKeyFingerprint: flags.hostKey }),
      ...(flags.generic === undefined ? {} : { generic: parseGenericResources(flags.generic) }),
      ...(flags.endpoint === undefined
        ? {}
        : { meshEndpoint: flags.endpoint === "none" ? null : parseMeshEndpoint(flags.endpoint) }),
      ...(flags.address === undefined ? {} : { address: await parseAddress(flags.address) }),
    };
    const client = await this.client();
    const node = await client("PATCH /v1/nodes/{ref}", { ref, body: patch });
    const generic = Object.entries(node.resources.generic).map(
      ([kind, amount]) => `${kind}=${node.genericIds?.[kind]?.join(",") ?? amount}`,
    );
    printResult(
      this,
      `${node.name} is at ${node.address}${flags.hostKey === undefined ? "" : `, with the host key ${flags.hostKey}`}${generic.length === 0 ? "" : ` and has ${generic.join(" ")}`}`,
    );
    if (flags.role !== undefined) printResult(this, describeRole(node));
    if (flags.address !== undefined && flags.hostKey === undefined)
      printInfo(this, "davit has not tried this address yet; davit node ls shows whether the node connects");
  },
});

function describeRole({ name, role, isDefaultManager }: NodeView): string {
  if (role === "manager") return `${name} is a manager, and no longer meets node.role == worker`;
  if (isDefaultManager === true) return `${name} is a worker, and also counts as a manager until you promote a node`;
  return `${name} is a worker`;
}

/**
 * Parses generic resources: "gpu=2" is a count, "gpu=GPU-1,GPU-2" is a list of IDs, and "gpu-" becomes null, which
 * removes the resource.
 */
function parseGenericResources(texts: readonly string[]): NonNullable<NodePatch["generic"]> {
  const changes: Record<string, number | readonly string[] | null> = {};
  for (const text of texts) {
    const match = /^([^=]+)=(.+)$/.exec(text) ?? /^([^=]+)-$/.exec(text);
    if (match?.[1] === undefined)
      throw new DavitError(
        "invalid_input",
        `'${text}' is not a generic resource: write gpu=2, gpu=ID,ID, or gpu- to remove it`,
      );
    const [, kind, value] = match;
    if (value === undefined) changes[kind] = null;
    else changes[kind] = /^\d{1,6}$/.test(value) ? Number(value) : value.split(",");
  }
  return changes;
}

async function parseAddress(text: string): Promise<{ host: string; port: number }> {
  const { parseTarget } = await import("../../ssh/config/resolve.ts");
  const { host, port, user } = parseTarget(text);
  if (user !== undefined)
    throw new DavitError(
      "invalid_input",
      `'${text}': the SSH user is always 'davit' after the join; give the address alone`,
    );
  return { host, port: port ?? 22 };
}

/**
 * davit node confirm-dead: the user confirms that the host is off. Its tasks are replaced immediately, and the node no
 * longer counts as an unresponsive node that may return.
 */
const nodeConfirmDead = buildCommand<Record<never, never>, [string], CliContext>({
  docs: {
    brief: "confirm that an unreachable node is off, so that its tasks start on other nodes now",
    fullDescription:
      "Confirm that an unreachable node is off, so that its tasks start on other nodes now. Make sure that the host is off: otherwise its tasks run twice, also those with on_lease_lost: stop.",
  },
  parameters: { positional: NODE_REF, flags: {} },
  async func(_flags, ref) {
    const client = await this.client();
    try {
      const node = await client("POST /v1/nodes/{ref}/confirm-dead", { ref });
      printResult(this, `${node.name} is marked as dead; davit node activate ${node.name} undoes it`);
      printInfo(this, "if its host is not off, its tasks now run twice, also those with on_lease_lost: stop");
    } catch (error) {
      if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
      // The host may have no node record. This happens if the coordinator was restored from a backup and the host
      // joined after that backup was made. The coordinator then knows only the host's name.
      await client("POST /v1/unknown-hosts/{ref}/confirm-dead", { ref }).catch(() => Promise.reject(error));
      printResult(this, `${ref} is marked as dead; volumes no longer wait for it`);
    }
  },
});

export const NODE_COMMANDS: Commands = {
  add: nodeAdd,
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
