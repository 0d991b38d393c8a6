// The part of `davit node add` that replaces the host of a dead node: asks one question, which also covers the new host
// key, and afterwards brings the standby back. The coordinator decides whether the node is dead.

import type { JoinRequest, NodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import { knownHostLinesFor, parseKnownHosts, removeKeyCommand } from "#ssh/config/known-hosts.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { installStandby, readStandby, waitUntilSettled } from "../standby/settle.ts";
import { findIdleData, type Named, namesOf } from "./bound-volumes.ts";
import { type NewHostKey, newHostKeyOf } from "./host-keys.ts";

export function hasAddress(
  { address }: Pick<NodeView, "address">,
  { host, port }: Pick<JoinRequest, "host" | "port">,
): boolean {
  return [port === 22 ? host : "", formatMeshEndpoint({ host, port })].includes(address);
}

/** Returns the disconnected node that has the requested name, or without a name, the host's address. */
export function findReplacedNode(nodes: readonly NodeView[], request: JoinRequest): NodeView | undefined {
  return nodes
    .filter(({ presence, edge }) => presence !== "ready" && edge === undefined)
    .find((one) => (request.name === undefined ? hasAddress(one, request) : one.name === request.name));
}

/**
 * Returns a request that trusts no key of the new host, so that the join ends before the login, and names the key. By
 * then the coordinator has checked that the node can be replaced.
 */
export function withoutHostKeys(request: JoinRequest): JoinRequest {
  const knownHosts = parseKnownHosts(request.knownHosts.join("\n")).flatMap(({ hosts, keyType, key, marker }) => {
    const line = `${hosts} ${keyType} ${key}`;
    if (marker !== undefined) return `@${marker} ${line}`;
    return knownHostLinesFor(line, request).length > 0 ? [] : line;
  });
  return { ...request, knownHosts, acceptNewHostKey: false };
}

/** Returns the key from the error of such a request, unless it is the key of a jump host. */
export function keyOfNewHost(request: JoinRequest, error: unknown): NewHostKey | undefined {
  const key = newHostKeyOf(error);
  return key !== undefined && knownHostLinesFor(key.knownHostsLine, request).length > 0 ? key : undefined;
}

/** Throws unless the user agrees to the replacement and to the host key. */
export async function approveReplacement(
  context: CliContext,
  old: NodeView,
  request: JoinRequest,
  key: NewHostKey,
): Promise<void> {
  await printConsequences(context, old, request);
  printInfo(
    context,
    `${key.host} has the host key ${key.type} ${key.fingerprint}. To check it, run this on the host: \`ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub\``,
  );
  if (!context.canPrompt)
    throw new DavitError("already_exists", `cannot replace ${old.name} without a confirmation`, {
      hint: "run the command in a terminal, or add --yes --accept-host-key",
    });
  printInfo(context, "To add the host as another node instead, give it a new name with --name.");
  await new Consent(context, {}).approve(`Accept this key, and replace ${old.name}?`);
}

export async function printConsequences(context: CliContext, old: NodeView, request: JoinRequest): Promise<void> {
  const client = await context.client();
  const { name } = old;
  const volumes = await client("GET /v1/volumes");
  const { standby, lostStandby } = await client("GET /v1/standby");
  const isAtSameAddress = hasAddress(old, request);
  const loss = (what: string, lost: readonly Named[], remark = ""): string | false =>
    lost.length > 0 && `  - ${what} ${namesOf(lost)}${remark}`;
  const current = volumes.filter(({ nodes }) => nodes.includes(name));
  const copies = volumes.filter(({ copy, oldOn }) => copy?.node === name || oldOn?.includes(name));
  const lines = [
    `${name} (${old.address}) is ${old.presence}. The host at ${request.host} gets its name, labels and roles.`,
    (standby ?? lostStandby?.node) === name && "It becomes the standby, and gets all keys of the cluster.",
    old.availability !== "active" &&
      `Like the old node, it takes no tasks until you run \`davit node activate ${name}\`.`,
    "Lost with the old system, which must stay off:",
    loss("the data of", current, ". Its services wait, and `davit status` names the copies and backups that are left"),
    loss("copies of", copies),
    loss("the backups of", (await findIdleData(context, old)).withBackups),
    old.keptVolumes !== undefined && `  - the old data of the removed volumes ${old.keptVolumes.join(", ")}`,
    "  - its logs, and what services wrote to folders of the host",
    !isAtSameAddress && "  - what `davit node update` has set with --endpoint, --gateway and --generic",
    isAtSameAddress && `If davit is still installed there as ${name}, nothing is lost: it only gets the host key.`,
  ];
  for (const line of lines) if (line !== false) printInfo(context, line);
}

/** Returns a warning if the user's known_hosts has keys for the node's address, but not the node's key. */
export function oldKeyWarning(
  node: NodeView,
  access: Pick<JoinRequest, "host" | "port" | "knownHosts">,
): string | undefined {
  const fingerprints = knownHostLinesFor(access.knownHosts.join("\n"), access)
    .flatMap(parseKnownHosts)
    .filter(({ marker }) => marker === undefined)
    .map(({ keyType, key }) => fingerprintOfKeyLine(`${keyType} ${key}`));
  if (fingerprints.length === 0 || fingerprints.includes(node.hostKeyFingerprint)) return undefined;
  return `warning: your known_hosts has an old key for ${node.name}, so ssh and DAVIT_HOST=ssh://… refuse the new host. Remove the key, then log in once with ssh: ${removeKeyCommand(access)}`;
}

/**
 * Installs the standby if one of these nodes has replaced the standby's host, also in an earlier run. After a
 * replacement, waits until the cluster is protected.
 */
export async function restoreProtection(
  context: CliContext,
  joinedNodes: readonly NodeView[],
  hasReplaced: boolean,
): Promise<void> {
  const view = await readStandby(context);
  const { node, isReplaced = false } = view.lostStandby ?? {};
  const standby = isReplaced ? joinedNodes.find(({ name }) => name === node) : undefined;
  if (standby !== undefined) await reinstallStandby(context, standby.name);
  else if (hasReplaced && view.isPaired)
    await waitUntilSettled(context, "the choice of a witness", () => true, printInfo);
}

async function reinstallStandby(context: CliContext, node: string): Promise<void> {
  try {
    await installStandby(context, { node }, printInfo);
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    const { code, kind, message, hint, details } = error;
    throw new DavitError(code, `${node} was replaced, but its standby is not ready`, {
      kind,
      details: [{ message, ...(hint !== undefined && { hint }) }, ...details],
      hint: `to continue: \`davit standby add ${node}\``,
      cause: error,
    });
  }
}
