// Defines the messages between an invited device and the coordinator. Each is one line of JSON, signed with the
// invitation's secret, so the gateway that carries it cannot change it. A device may have another version than the
// coordinator, so only add optional fields.

import { createHmac, timingSafeEqual } from "node:crypto";
import type { ErrorCode } from "#core/base/errors.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import type { DeviceKeys } from "#core/model/nodes/node-invitation.ts";
import type { SshAddress } from "#core/model/records.ts";
import type { MeshSettings } from "../preflight/network-plan.ts";
import { deriveKey } from "./token.ts";

export type JoinCalls = {
  /** Asks for the settings that the checks and the installation need. `agentKey` is absent if the device has none. */
  hello: {
    request: { readonly agentKey?: string | undefined };
    reply: {
      readonly nodeId: string;
      readonly nodeName: string;
      readonly site: string;
      /** True if the device is this node already. */
      readonly isMember: boolean;
      /** True if the device has joined with this invitation, and is ready. */
      readonly isFinished: boolean;
      readonly clusterId: string;
      readonly addressPool: string;
      readonly mesh: MeshSettings;
      /** Pairs of a published port ("tcp/8100") and the name of its service. */
      readonly publishedPorts: readonly (readonly [string, string])[];
      readonly removedNodes: { readonly ids: readonly string[]; readonly volumes: readonly string[] };
      readonly issuerKeys: readonly string[];
      /** The cluster's public SSH key. */
      readonly clusterKey: string;
      readonly nowMs: number;
    };
  };
  /** Makes the device a node, after which the gateways accept its WireGuard key. */
  register: {
    request: {
      readonly keys: DeviceKeys;
      readonly address: SshAddress;
      readonly formerId?: string | undefined;
      readonly volumes: readonly (readonly [name: string, exists: boolean])[];
      readonly hasVolumesOfOtherCluster: boolean;
    };
    reply: {
      readonly mesh: MeshRoutes;
      readonly gateways: readonly { readonly meshKey: string; readonly host: string; readonly port: number }[];
      /** Messages for the user. */
      readonly notes: readonly string[];
    };
  };
  /** Waits some seconds for the node to become ready. `reason` says why it is not. */
  status: {
    request: {
      /** True if the join has replaced the binary of a node, which may have been upgraded since its first join. */
      readonly hasReplacedAgent?: boolean | undefined;
    };
    reply: { readonly isReady: boolean; readonly reason: string };
  };
};

export type JoinCall = keyof JoinCalls;

/** The reply repeats the request's `nonce`, so that an earlier reply cannot be passed off for it. */
export type SignedRequest = { readonly nonce: string; readonly call: JoinCall; readonly body: unknown };
export type SignedReply = { readonly nonce: string } & (
  | { readonly body: unknown }
  | { readonly error: { readonly code: ErrorCode; readonly message: string; readonly hint?: string | undefined } }
);

type Messages = { request: SignedRequest; reply: SignedReply };

/** The coordinator's answer to a request that no open invitation has signed. */
export const UNKNOWN_INVITATION_LINE = "unknown invitation";

export function signMessage<Kind extends keyof Messages>(secret: string, kind: Kind, message: Messages[Kind]): string {
  const json = JSON.stringify(message);
  return `${signatureOf(secret, kind, json).toString("hex")} ${json}`;
}

/** Returns undefined unless the line was signed with this secret. */
export function verifyMessage<Kind extends keyof Messages>(
  secret: string,
  kind: Kind,
  line: string,
): Messages[Kind] | undefined {
  const [, hex = "", json = ""] = /^([0-9a-f]{64}) (.*)$/s.exec(line) ?? [];
  const isSigned = hex !== "" && timingSafeEqual(Buffer.from(hex, "hex"), signatureOf(secret, kind, json));
  return isSigned ? (JSON.parse(json) as Messages[Kind]) : undefined;
}

function signatureOf(secret: string, kind: keyof Messages, json: string): Buffer {
  return createHmac("sha256", deriveKey(secret, kind)).update(json).digest();
}
