// Lets invited devices reach the coordinator through this gateway. While the coordinator keeps the tunnel open, the
// SSH keys of the invitations may log in. They allow no shell and no forwarding, only a connection to the tunnel.

import type { Duplex } from "node:stream";
import { SocketTunnel } from "./socket-tunnel.ts";

export type JoinTunnelInput = {
  readonly socketPath: string;
  /** The group of the SSH user. */
  readonly groupId: number | undefined;
  /** Lets the keys run only the command that connects to the socket. Returns a function that revokes them. */
  readonly authorizeKeys: (publicKeys: readonly string[]) => Promise<() => Promise<void>>;
};

export class JoinTunnel {
  readonly #input: JoinTunnelInput;
  readonly #tunnel: SocketTunnel;

  constructor(input: JoinTunnelInput) {
    this.#input = input;
    this.#tunnel = new SocketTunnel(input.socketPath);
  }

  /** `keys` are Ed25519 public keys in base64, separated by commas. */
  async serve(keys: string, stream: Duplex): Promise<void> {
    const revoke = await this.#input.authorizeKeys(keys.split(",").map((key) => `ssh-ed25519 ${key}`));
    try {
      await this.#tunnel.serve(stream, this.#input.groupId);
    } finally {
      await revoke();
    }
  }
}
