// Changes how the coordinator reaches a node: accepts a new host key, and removes the cluster's key from jump hosts that
// no node needs any more.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { formatTarget } from "#ssh/base/target.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import type { NodeLinks } from "#ssh/links/node-links.ts";

export type AccessLinks = Pick<NodeLinks, "readHostKeys" | "revokeKeyOnJumpHost">;

/** Returns the current host keys of the node and its jump hosts. Rejects if no key has the fingerprint. */
export async function verifyHostKey(
  links: AccessLinks,
  node: Node,
  fingerprint: string,
): Promise<Pick<Node, "hostKey" | "jump">> {
  const keys = await links.readHostKeys(node, fingerprint);
  if ([keys, ...keys.jump].some(({ hostKey }) => fingerprintOfKeyLine(hostKey) === fingerprint)) return keys;
  throw new DavitError(
    "conflict",
    `cannot update ${node.name}: it presents the host key ${fingerprintOfKeyLine(keys.hostKey)}, not ${fingerprint}`,
    { hint: "davit already accepts the presented key, so there is nothing to change" },
  );
}

/**
 * Removes the cluster's key from a removed node's jump hosts, unless another node still uses them. `state` is the state
 * after the node's removal. Returns one message for each jump host that no other node uses.
 */
export async function removeKeyFromUnusedJumpHosts(
  links: AccessLinks,
  state: Pick<State, "node" | "removedNode">,
  node: Pick<Node, "name" | "jump">,
  isJoinRunning: boolean,
): Promise<readonly string[]> {
  const usedHops = [...state.node.values()].flatMap(({ jump }) => jump);
  const pendingCleanups = [...state.removedNode.values()].filter(({ cleanup }) => cleanup !== undefined);
  const messages: string[] = [];
  // Start with the last jump host, because it is reached through the others.
  for (const [index, hop] of [...node.jump.entries()].toReversed()) {
    const isSameLogin = ({ user, hostKey }: typeof hop): boolean => user === hop.user && hostKey === hop.hostKey;
    if (usedHops.some(isSameLogin)) continue;
    const uncleaned = pendingCleanups.find(({ jump }) => jump.some(isSameLogin));
    let keepReason = isJoinRunning ? "a host that is being added may need it" : undefined;
    if (uncleaned !== undefined) keepReason = `davit needs it to clean the host of ${uncleaned.name}`;
    keepReason ??= await removeKey(links, node.jump.slice(0, index + 1));
    messages.push(
      keepReason === undefined
        ? `removed the cluster's key from the jump host ${formatTarget(hop)}`
        : `the cluster's key stays on the jump host ${formatTarget(hop)}: ${keepReason}. To remove it, delete the line that ends with "davit" from ~/.ssh/authorized_keys there`,
    );
  }
  return messages;
}

/**
 * Removes the cluster's key from the last of these jump hosts. Logging in is enough, because the key's forced command
 * in authorized_keys deletes the key. Returns the reason if the key could not be removed.
 */
async function removeKey(links: AccessLinks, jumpHosts: Node["jump"]): Promise<string | undefined> {
  try {
    const { exitCode } = await links.revokeKeyOnJumpHost(jumpHosts);
    return exitCode === 0 ? undefined : "the key is not allowed to remove itself";
  } catch (error) {
    return reasonOf(error);
  }
}

export function nodeOf({ queue }: { readonly queue: { readonly state: State } }, id: NodeId): Node {
  const node = queue.state.node.get(id);
  if (node === undefined) throw new DavitError("not_found", `there is no node ${id}: it was removed`);
  return node;
}
