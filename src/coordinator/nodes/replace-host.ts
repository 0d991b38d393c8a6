// Replaces the host of a dead node with a fresh one. The new host is set up first, so the cluster stays as it is if that
// fails. The old node must be dead both before and after that.

import type { Backend } from "#api/backend/backend.ts";
import type { JoinProgress, JoinRequest } from "#contract/nodes/nodes.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { replaceNode } from "#core/commands/nodes/replace-node.ts";
import { isLost } from "#core/facts/nodes/nodes.ts";
import type { Node } from "#core/model/records.ts";
import { formatAddress } from "#ssh/base/target.ts";
import type { NodeJoiner, Replacement } from "./join.ts";
import { type AccessLinks, removeKeyFromUnusedJumpHosts } from "./node-access.ts";

type Input = Pick<Backend, "world" | "nodeSessionStatus" | "standby" | "ownNodeId"> & {
  readonly joins: Pick<NodeJoiner, "join" | "joiningHosts">;
  readonly links: AccessLinks;
};

/** Like `NodeJoiner.join`. Rejects with `conflict` if the old node may be alive. */
export async function replaceHost(
  input: Input,
  { replaces = "", ...request }: JoinRequest,
  report: (progress: JoinProgress) => void,
  signal: AbortSignal,
  actor: string,
): Promise<NodeId> {
  const { joins, links, standby, world } = input;
  const old = findByNameOrId("node", world().state.node.values(), replaces);
  // Behind different jump hosts, one address can belong to two machines.
  const isAtSameAddress = deepEqual(
    [...old.jump, old.address].map(formatAddress),
    [...request.jump, request].map(formatAddress),
  );
  checkIsDead(input, old, isAtSameAddress);
  // At the same address, the join itself refuses a host that still is the node.
  if (!isAtSameAddress) await checkHostIsGone(links, old, report);
  const replacement: Replacement = {
    node: old,
    prepareCommit: async (fields, data) => {
      checkIsDead(input, old, isAtSameAddress);
      await standby.removeIfOn(old, report);
      return replaceNode(old.id, fields, data);
    },
  };
  const id = await joins.join({ ...request, name: request.name ?? old.name }, report, signal, actor, replacement);
  if (id === old.id) return id;
  await standby.replacePreferredWitness(old.id, id);
  const isJoinRunning = old.jump.length > 0 && joins.joiningHosts().length > 0;
  for (const message of await removeKeyFromUnusedJumpHosts(links, world().state, old, isJoinRunning))
    report({ step: "hop", state: "done", message, elapsedMs: 0 });
  return id;
}

function checkIsDead(input: Input, { id, name, edge }: Node, isAtSameAddress: boolean): void {
  const [world, pair] = [input.world(), input.standby.view()];
  const { needsUpgrade, rejectionReason, pause, failure } = input.nodeSessionStatus(id);
  if (edge !== undefined)
    throw refusal(name, "it is an edge node", `run \`davit node rm --force ${name}\`, then invite the new device`);
  if (world.presence.get(id) === "ready") throw refusal(name, "it is connected", "choose another name with --name");
  if (id === input.ownNodeId() || (pair.standby === name && pair.isPaired))
    throw refusal(name, "a coordinator runs on its host");
  if (needsUpgrade || rejectionReason !== undefined || pause?.isAcceptedByNode || failure?.kind === "address_changed")
    throw refusal(name, "its agent still answers");
  const isConfirmedDead = world.state.node.get(id)?.confirmedDeadAtMs !== undefined;
  const isJumpHostAtFault =
    failure?.kind === "jump_host_unreachable" || (failure?.kind === "host_key_changed" && failure.isJumpHost);
  if (!isAtSameAddress && !isConfirmedDead && (isJumpHostAtFault || !isLost(world, id)))
    throw refusal(name, "it may still be running", `if its host is off, first run \`davit node confirm-dead ${name}\``);
}

/** A node is also lost if only its agent has stopped. Its containers then still run. */
async function checkHostIsGone(links: AccessLinks, old: Node, report: (progress: JoinProgress) => void): Promise<void> {
  report({ step: "connect", state: "started", message: `check that the old ${old.name} is gone`, elapsedMs: 0 });
  if ((await links.readHostKeys(old).catch(() => undefined)) === undefined) return;
  const hint = "run `systemctl restart davit-agent` there, or turn that host off";
  throw refusal(old.name, `its host still answers at ${old.address.host}`, hint);
}

function refusal(name: string, reason: string, hint = "`davit status` shows what to do"): DavitError {
  return new DavitError("conflict", `cannot replace ${name}: ${reason}`, { hint });
}
