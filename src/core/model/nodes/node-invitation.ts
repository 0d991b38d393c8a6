// Defines the record of an invitation, which lets one device join as an edge node. It has only types and constants.

import type { NodeId } from "../../base/ids.ts";

export const INVITATION_LIFETIME_MS = 3_600_000;
/** The keys of all invitations are sent to a gateway in one request line, which is limited to 16 KiB. */
export const MAX_INVITATIONS = 100;

export type NodeInvitation = {
  /** The ID that the device gets. If a node has it already, only that node's device may use the invitation. */
  readonly nodeId: NodeId;
  readonly name: string;
  readonly site: string;
  readonly encryptedSecret: string;
  /** The SSH key that the gateways accept from the device: "ssh-ed25519 BASE64". */
  readonly publicKey: string;
  readonly expiresAtMs: number;
  /** Who made the invitation, for the audit log. */
  readonly invitedBy: string;
  /** The keys of the device that has used the invitation. Only that device may use it again. */
  readonly usedBy?: DeviceKeys;
};

/** The public keys of a device's SSH server, agent and WireGuard interface. */
export type DeviceKeys = { readonly hostKey: string; readonly agentKey: string; readonly meshKey: string };
