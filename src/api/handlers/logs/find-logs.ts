// Asks the nodes which logs they have, and selects the logs that a request asks for.

import { isAllowed, stackOfScopes } from "#auth/roles.ts";
import type { LogNote } from "#contract/services/tasks.ts";
import { reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { isLost, isOfflineEdgeNode } from "#core/facts/nodes/nodes.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import {
  type LogSelection,
  needsAllNodes,
  nodesWithPossibleLogs,
  type NodeLog,
  recentTaskLogs,
  selectedTaskLogs,
  selectLogs,
  toNodeLog,
} from "#core/logs/select-logs.ts";
import type { Node } from "#core/model/records.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

/**
 * How long the logs of other nodes wait for an edge node. It counts as ready for a while after its link has failed. The
 * time is enough for a login over a slow link.
 */
const EDGE_TIMEOUT_MS = 8_000;

/** A node's response. If `kind` is "listed", `nowMs` is the node's time when it made the list. */
export type NodeListing = { readonly node: Node; readonly logs: readonly NodeLog[] } & (
  | { readonly kind: "listed"; readonly nowMs: number }
  | { readonly kind: "failed"; readonly reason: string }
);

export type FoundLogs = {
  readonly listings: readonly NodeListing[];
  readonly logs: readonly NodeLog[];
  /** Explains why logs may be missing. */
  readonly notes: readonly LogNote[];
};

export async function findLogs(deps: ApiDependencies, actor: Actor, selection: LogSelection): Promise<FoundLogs> {
  const { state } = deps.backend.world();
  const queriesAllNodes = needsAllNodes(state, selection);
  const taskLogs = (selection.includesHistory ? selectedTaskLogs : recentTaskLogs)(state, selection);
  const otherNodes = new Set(queriesAllNodes ? nodesWithPossibleLogs(state, selection) : []);
  const nodes = [...state.node.values()].filter(
    (node) => otherNodes.has(node) || taskLogs.some((log) => log.node.id === node.id),
  );
  const listings = await Promise.all(
    nodes.map((node) => {
      const listing = listLogs(deps, node, selection);
      return isEdgeNode(node) && nodes.length > 1 ? withEdgeTimeout(deps, node, listing) : listing;
    }),
  );
  const listed = listings.flatMap(({ logs }) => logs);
  const selected = selectLogs(deps.backend.world().state, selection, listed);
  const stack = stackOfScopes(actor.scopes);
  const logs = selected.filter(
    (log) => stack === undefined || isAllowed(actor.scopes, "api:deploy", log.stack) || state.task.has(log.taskId),
  );
  const notes = listings.flatMap((listing) => warningOf(listing) ?? []);
  if (logs.length < selected.length)
    notes.push({ message: `this token is for the stack ${stack}, so it cannot read deleted tasks of other stacks` });
  return { listings, logs, notes };
}

function withEdgeTimeout(
  { options }: ApiDependencies,
  node: Node,
  listing: Promise<NodeListing>,
): Promise<NodeListing> {
  const reason = `it did not answer within ${EDGE_TIMEOUT_MS / 1_000} s; \`davit service logs TASK\` waits longer`;
  return answerWithin(options.clock, EDGE_TIMEOUT_MS, listing, { kind: "failed", node, logs: [], reason });
}

async function listLogs(
  { backend }: ApiDependencies,
  node: Node,
  { stack, services }: LogSelection,
): Promise<NodeListing> {
  if (isLost(backend.world(), node.id)) return { kind: "failed", node, logs: [], reason: "the node is down" };
  if (isOfflineEdgeNode(backend.world(), node.id)) return { kind: "failed", node, logs: [], reason: "it is offline" };
  try {
    const request = { ...optionalField("stack", stack), ...optionalField("services", services) };
    const { nowMs, logs } = await backend.listLogs(node.id, request);
    const { state } = backend.world();
    return { kind: "listed", node, nowMs, logs: logs.map((log) => toNodeLog(state, node, log)) };
  } catch (error) {
    return { kind: "failed", node, logs: [], reason: reasonOf(error) };
  }
}

function warningOf(listing: NodeListing): LogNote | undefined {
  const node = listing.node.name;
  return listing.kind === "failed" ? { node, message: `logs of ${node} are missing: ${listing.reason}` } : undefined;
}
