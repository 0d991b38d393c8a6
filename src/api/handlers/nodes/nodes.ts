// Handles the API endpoints for nodes.

import type { JoinProgress, NodeView } from "#contract/nodes/nodes.ts";
import type * as contract from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { checkRecordVersion } from "#core/commands/base/change-set.ts";
import { withDangers } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { adoptFolder } from "#core/commands/nodes/adopt-folder.ts";
import { requestEdgeUpgrade } from "#core/commands/nodes/edge-upgrades.ts";
import { openInvitationsOf, revokeInvitation } from "#core/commands/nodes/invitations.ts";
import { drainDangers, removalDangers } from "#core/commands/nodes/leaving-dangers.ts";
import { cancelHostCleanup, confirmDead, confirmUnknownHostDead, updateNode } from "#core/commands/nodes/nodes.ts";
import { isDesiredOrNotTerminated } from "#core/facts/services/tasks.ts";
import type { RemovedNode } from "#core/model/nodes/host-leftovers.ts";
import type { Node } from "#core/model/records.ts";
import { type Handlers, mutate, writeAuditEntry } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import { dangerView, requireConsent } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { asDavitError, problemOf } from "../../server/errors.ts";
import { type EventSink, eventStream } from "../../server/event-stream.ts";
import { compareTasks, taskView } from "../../views/base/task-views.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import {
  joiningHostView,
  nodeViews,
  peerCheckView,
  removedNodeView,
  toNodeView,
} from "../../views/nodes/node-views.ts";
import { DEFAULT_ACCEPTED_RISK, prepareDeletionCheck } from "../volumes/deletion-guard.ts";

export function nodeHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    ...nodeRecordHandlers(deps),
    ...removedNodeHandlers(deps),
    ...invitationHandlers(deps),
    ...hostOperationHandlers(deps),
  };
}

export function findNode({ backend }: ApiDependencies, ref: string): Node {
  return findByNameOrId("node", backend.world().state.node.values(), ref);
}

/** Returns the handlers that read, check or update existing nodes and answer with JSON. */
function nodeRecordHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/nodes": () => nodeViews(deps),
    "GET /v1/nodes/{ref}": ({ params }) => toNodeView(deps, findNode(deps, params.ref)),
    "GET /v1/nodes/{ref}/tasks": ({ params }) => {
      const world = backend.world();
      const { id } = findNode(deps, params.ref);
      const tasks = [...world.state.task.values()].filter(
        (task) => task.nodeId === id && isDesiredOrNotTerminated(world.state, task),
      );
      return tasks.map((task) => taskView(world, task)).sort(compareTasks);
    },
    "GET /v1/nodes/{ref}/dangers": ({ params, query: { remove = false, moved, ...removal } }) => {
      const [world, nowMs, node] = [backend.world(), backend.nowMs(), findNode(deps, params.ref)];
      const dangers = remove
        ? removalDangers(world, nowMs, node, removal)
        : drainDangers(world, nowMs, node, moved?.split(","));
      return dangers.map((danger) => dangerView(backend, danger));
    },
    "GET /v1/nodes/{ref}/state": ({ params }) => backend.nodeState(findNode(deps, params.ref).id),
    "POST /v1/nodes/{ref}/check": async ({ params, query }) => {
      const [from, to] = [findNode(deps, params.ref), findNode(deps, query.peer)];
      if (from.id === to.id)
        throw new DavitError("invalid_input", `cannot check ${from.name}: a node cannot be checked against itself`, {
          hint: "name two nodes",
        });
      const measurement = await backend.measurePeer(from.id, to.id, query.throughput ?? false);
      return peerCheckView(from, to, measurement);
    },
    "PATCH /v1/nodes/{ref}": async ({ params: { ref }, body: patch, actor, ifMatch }) => {
      const hostKeys =
        patch.hostKeyFingerprint === undefined
          ? undefined
          : await backend.verifyHostKey(findNode(deps, ref).id, patch.hostKeyFingerprint, patch.address);
      const update = updateNode({ ref, patch, hostKeys, ifMatch, coordinatorNodeId: backend.ownNodeId() });
      const command = withDangers(update, (state, { result: node }) => {
        const before = patch.availability === "drain" ? state.node.get(node.id) : undefined;
        return before === undefined ? [] : drainDangers({ ...backend.world(), state }, backend.nowMs(), before);
      });
      return toNodeView(deps, (await mutate(deps, actor, "node.update", command)).result);
    },
    "POST /v1/nodes/{ref}/confirm-dead": async ({ params, actor, ifMatch }) => {
      const { id, name } = findNode(deps, params.ref);
      const isConnected = backend.world().presence.get(id) === "ready";
      const confirm = confirmDead({ ref: id, isConnected });
      const command = ifUnchanged(name, ifMatch, (state) => state.node.get(id), confirm);
      return toNodeView(deps, (await mutate(deps, actor, "node.confirm_dead", command)).result);
    },
    "POST /v1/nodes/{ref}/adopt-folder": async ({ params, body, actor }) => {
      const command = adoptFolder(findNode(deps, params.ref).id, body.path);
      return toNodeView(deps, (await mutate(deps, actor, "node.adopt_folder", command)).result);
    },
    "POST /v1/unknown-hosts/{ref}/confirm-dead": async ({ params, actor }) => {
      await mutate(deps, actor, "node.confirm_dead", confirmUnknownHostDead(params.ref));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Returns the handlers for nodes that were removed from the cluster. */
function removedNodeHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/removed-nodes": () => {
      const { state } = backend.world();
      const viewOf = (removed: RemovedNode) =>
        removedNodeView(state, removed, backend.nodeSessionStatus(removed.id).message);
      return [...state.removedNode.values()].map(viewOf).sort((a, b) => (a.removedAt < b.removedAt ? 1 : -1));
    },
    "DELETE /v1/removed-nodes/{ref}": async ({ params, actor }) => {
      await mutate(deps, actor, "node.abandon", cancelHostCleanup(params.ref));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

function invitationHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "POST /v1/node-invitations": ({ body, actor }) => backend.inviteNode(body, actor.name),
    "GET /v1/node-invitations": () =>
      openInvitationsOf(backend.world().state, backend.nowMs())
        .filter(({ usedBy }) => usedBy === undefined)
        .map(({ name, site, expiresAtMs }) => ({ name, site, expiresAt: toIsoTime(expiresAtMs) })),
    "DELETE /v1/node-invitations/{name}": async ({ params, actor }) => {
      await mutate(deps, actor, "node.revoke_invitation", revokeInvitation(params.name));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Returns the handlers for long operations on hosts (join, upgrade, removal), which stream their progress. */
function hostOperationHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/joins": () => backend.joiningHosts().map(joiningHostView),
    "POST /v1/nodes": ({ body, actor }) =>
      progressStream(deps, actor, async (onProgress, signal) => {
        const id = await backend.joinNode(body, onProgress, signal, actor.name);
        const node = backend.world().state.node.get(id);
        invariant(node !== undefined, "a joined node has no record");
        return { node: toNodeView(deps, node) };
      }),
    "POST /v1/nodes/{ref}/upgrade": ({ params, body, actor, ifMatch }) => {
      const node = findNode(deps, params.ref);
      const { id, name } = node;
      checkRecordVersion(name, node, ifMatch);
      if (body.inBackground === true && (body.previous === true || body.login !== undefined))
        throw new DavitError("invalid_input", "inBackground cannot be combined with previous or login");
      return progressStream(deps, actor, async (onProgress, signal) => {
        if (body.inBackground === true) await mutate(deps, actor, "node.upgrade", requestEdgeUpgrade(id));
        else {
          await backend.upgradeNode(id, body, onProgress, signal);
          await writeAuditEntry(deps, actor, "node.upgrade", name, body.previous === true ? "went back" : "upgraded");
        }
        return { node: toNodeView(deps, findNode(deps, id)) };
      });
    },
    "DELETE /v1/nodes/{ref}": async ({ params, query, actor, ifMatch }) => {
      const node = findNode(deps, params.ref);
      checkRecordVersion(node.name, node, ifMatch);
      const { force = false, volumes = false, accept = DEFAULT_ACCEPTED_RISK } = query;
      const checkData = async (): Promise<void> => {
        if (!volumes) return;
        const check = await prepareDeletionCheck(deps, actor, { kind: "node", node: node.name }, accept);
        check(backend.world().state);
      };
      await checkData();
      requireConsent(backend, actor, removalDangers(backend.world(), backend.nowMs(), node, query));
      return progressStream(deps, actor, async (onProgress, signal) => {
        const viewBeforeRemoval = toNodeView(deps, node);
        await backend.removeNode(node.id, { force, volumes, checkData }, onProgress, signal);
        await writeAuditEntry(
          deps,
          actor,
          "node.remove",
          node.name,
          query.force === true ? "removed by force" : "removed",
        );
        return { node: viewBeforeRemoval };
      });
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Runs a long operation on a host. Streams its steps as `progress` events and its outcome as a `result` event. */
export function progressStream(
  deps: ApiDependencies,
  actor: Actor,
  operation: (
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ) => Promise<{ readonly node: NodeView }>,
): Response {
  return eventStream(deps, actor, async (sink: EventSink) => {
    try {
      sink.send("result", await operation((progress) => sink.send("progress", progress), sink.signal));
    } catch (error) {
      sink.send("result", { problem: problemOf(asDavitError(error, deps.options.log)) });
    }
  });
}
