// Answers the requests of invited devices, which arrive through the gateways. A device is trusted only as far as its
// invitation goes: its keys and its address end up in the configuration of other nodes, so their form is checked.

import { isIP } from "node:net";
import { z } from "@hono/zod-openapi";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { invariant } from "#core/base/invariant.ts";
import { type CommandContext, withAudit } from "#core/commands/base/command.ts";
import { hasUnreportedVolumes } from "#core/commands/nodes/add-node.ts";
import { requestEdgeUpgrade } from "#core/commands/nodes/edge-upgrades.ts";
import { admitDevice, checkDevice, openInvitationsOf } from "#core/commands/nodes/invitations.ts";
import { volumesOnRemovedNodes } from "#core/commands/nodes/node-data.ts";
import { clusterOf, nodesAtSameAddress } from "#core/facts/nodes/nodes.ts";
import { gatewaysOf } from "#core/facts/nodes/sites.ts";
import type { NodeInvitation } from "#core/model/nodes/node-invitation.ts";
import { DEFAULT_MESH_PORT } from "#core/model/records.ts";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import type { Clock } from "#ports/clock.ts";
import {
  type JoinCalls,
  type SignedRequest,
  signMessage,
  UNKNOWN_INVITATION_LINE,
  verifyMessage,
} from "#ssh/invitation/messages.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import type { Coordinator } from "../control/coordinator.ts";
import { describeReplacedNodes, servicesByPublishedPort } from "./join.ts";

export type DeviceRequestsInput = {
  readonly queue: Pick<CommitQueue, "state" | "commit">;
  readonly clock: Clock;
  readonly commandContext: () => CommandContext;
  readonly decrypt: (encrypted: string) => string;
  readonly issuerKeys: () => readonly string[];
  readonly clusterKey: { readonly publicKey: string };
  readonly connections: Pick<Coordinator, "isConnected" | "connectionStatusOf" | "statusMessageOf" | "dialNow">;
};

const STATUS_WAIT_MS = 15_000;
const STATUS_POLL_MS = 100;

const agentKey = z
  .string()
  .max(512)
  .refine((text) => /^\{("\w+":"[\w-]+",?)+\}$/.test(text) && /"x":"[\w-]{43}"/.test(text));
const helloSchema = z.object({ agentKey: agentKey.optional() });
const statusSchema = z.object({ hasReplacedAgent: z.boolean().optional() });
const registerSchema = z.object({
  keys: z.object({
    hostKey: z.string().regex(/^[\w@.-]{1,64} [A-Za-z0-9+/]{1,4096}={0,2}$/),
    agentKey,
    // Only one spelling of each key is allowed, so that keys can be compared as text.
    meshKey: z.string().regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/),
  }),
  address: z.object({
    host: z
      .string()
      .regex(/^[\da-f.:]+$/)
      .refine(isIP),
    port: z.int().min(1).max(65_535),
  }),
  formerId: z.string().max(64).optional(),
  volumes: z.array(z.tuple([z.string(), z.boolean()])),
  hasVolumesOfOtherCluster: z.boolean(),
});

/** Returns the reply to one line from a device. A failure is part of the reply. */
export async function answerDevice(input: DeviceRequestsInput, line: string): Promise<string> {
  for (const invitation of openInvitationsOf(input.queue.state, input.clock.nowMs())) {
    const secret = input.decrypt(invitation.encryptedSecret);
    const request = verifyMessage(secret, "request", line);
    if (request === undefined) continue;
    const outcome = await answer(input, invitation, request).then(
      (body) => ({ body }),
      (error: unknown) => {
        const { code = "internal", hint } = error instanceof DavitError ? error : {};
        return { error: { code, message: reasonOf(error), hint } };
      },
    );
    return signMessage(secret, "reply", { nonce: request.nonce, ...outcome });
  }
  return UNKNOWN_INVITATION_LINE;
}

async function answer(input: DeviceRequestsInput, invitation: NodeInvitation, { call, body }: SignedRequest) {
  switch (call) {
    case "hello":
      return describeCluster(input, invitation, parse(helloSchema, body).agentKey);
    case "register":
      return await register(input, invitation, parse(registerSchema, body));
    case "status":
      return await finishJoin(input, invitation.nodeId, parse(statusSchema, body));
    default:
      throw new DavitError("not_supported", "cannot join: this davit is newer than the coordinator", {
        hint: "use the coordinator's version on the device, or run `davit upgrade` first",
      });
  }
}

function parse<Body>(schema: z.ZodType<Body>, body: unknown): Body {
  const result = schema.safeParse(body);
  if (result.success) return result.data;
  const field = result.error.issues[0]?.path.join(".") ?? "";
  throw new DavitError("invalid_input", `cannot join: the device has sent an invalid value for '${field}'`);
}

function describeCluster(
  input: DeviceRequestsInput,
  invitation: NodeInvitation,
  deviceKey: string | undefined,
): JoinCalls["hello"]["reply"] {
  const { state } = input.queue;
  const node = checkDevice(state, invitation, deviceKey);
  const { id: clusterId, addressPool, meshPort = DEFAULT_MESH_PORT } = clusterOf(state);
  const { nodeId, name, site, usedBy } = invitation;
  return {
    nodeId,
    nodeName: node?.name ?? name,
    site: (usedBy === undefined ? undefined : node?.edge?.site) ?? site,
    isMember: node !== undefined,
    isFinished: usedBy !== undefined && isReady(input, nodeId),
    clusterId,
    addressPool,
    mesh: { port: meshPort, encryption: "wireguard" },
    publishedPorts: [...servicesByPublishedPort(state)],
    removedNodes: { ids: [...state.removedNode.keys()], volumes: volumesOnRemovedNodes(state) },
    issuerKeys: input.issuerKeys(),
    clusterKey: input.clusterKey.publicKey,
    nowMs: input.clock.nowMs(),
  };
}

async function register(
  { queue, commandContext, connections }: DeviceRequestsInput,
  { publicKey, invitedBy }: NodeInvitation,
  { volumes, ...device }: JoinCalls["register"]["request"],
): Promise<JoinCalls["register"]["reply"]> {
  const admit = admitDevice(publicKey, { ...device, volumeExistsByName: new Map(volumes) });
  const { result } = await queue.commit((state) => withAudit(invitedBy, "node.add", admit)(state, commandContext()));
  const { state } = queue;
  const mesh = buildMeshSection(state);
  invariant(mesh !== undefined, "a cluster has a mesh");
  const gateways = gatewaysOf(state).map(({ id: gatewayId, gateway }) => ({
    meshKey: state.nodeStatus.get(gatewayId)?.meshKey ?? "",
    host: gateway?.host ?? "",
    port: gateway?.port ?? mesh.port,
  }));
  const { id, name } = result.node;
  const nodeAtAddress = nodesAtSameAddress(state, result.node).find((other) => connections.isConnected(other.id));
  const addressNotes =
    nodeAtAddress === undefined
      ? describeReplacedNodes(state, id)
      : [
          `warning: ${nodeAtAddress.name} is connected and has the same address in this site. If this device is in another place, run \`davit node update ${name} --site SITE\``,
        ];
  const notes = [result.dataMessage, ...addressNotes];
  return { mesh, gateways, notes: notes.filter((text) => text !== "") };
}

function isReady({ queue, connections }: DeviceRequestsInput, id: NodeId): boolean {
  const isUp = connections.isConnected(id) && connections.connectionStatusOf(id).isReadyWithRoutes;
  return isUp && !hasUnreportedVolumes(queue.state, id);
}

/** The upgrade waits for the end of the join, because both restart the agent. It sends nothing if the binary is right. */
async function finishJoin(
  input: DeviceRequestsInput,
  id: NodeId,
  { hasReplacedAgent }: JoinCalls["status"]["request"],
): Promise<JoinCalls["status"]["reply"]> {
  const status = await waitForNode(input, id);
  if (status.isReady && hasReplacedAgent === true)
    await input.queue.commit((state) => requestEdgeUpgrade(id)(state, input.commandContext()));
  return status;
}

async function waitForNode(input: DeviceRequestsInput, id: NodeId): Promise<JoinCalls["status"]["reply"]> {
  const { clock, connections, queue } = input;
  // The device asks when its mesh is up, so there is no reason to wait for the next attempt.
  connections.dialNow(id);
  const deadlineMs = clock.bootMs() + STATUS_WAIT_MS;
  while (!isReady(input, id) && clock.bootMs() < deadlineMs) await clock.sleep(STATUS_POLL_MS);
  if (isReady(input, id)) return { isReady: true, reason: "" };
  const otherReason = hasUnreportedVolumes(queue.state, id)
    ? "it has not reported the volumes of its earlier cluster"
    : "it has not set up its network";
  const networkError = queue.state.nodeStatus.get(id)?.networkError;
  return { isReady: false, reason: connections.statusMessageOf(id) || (networkError ?? otherReason) };
}
