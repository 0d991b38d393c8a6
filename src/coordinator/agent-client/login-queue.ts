// Shows which logins wait for the dial policy's limits on concurrent handshakes. When all connections break, a large
// cluster needs longer than a lease to get through them, and that must not count against the last nodes.

import type { Node } from "#core/model/records.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";

type Handshakes = { queuedCount: number; runningCount: number };

export class WatchedDialPolicy extends DialPolicy {
  /** Keyed by `HOST:PORT`. A handshake is requested only after the host has accepted the TCP connection. */
  readonly #handshakes = new Map<string, Handshakes>();

  override async handshake<Result>(host: string, action: () => Promise<Result>): Promise<Result> {
    const handshakes = this.#handshakes.get(host) ?? { queuedCount: 0, runningCount: 0 };
    this.#handshakes.set(host, handshakes);
    handshakes.queuedCount += 1;
    try {
      return await super.handshake(host, () => {
        handshakes.queuedCount -= 1;
        handshakes.runningCount += 1;
        return action();
      });
    } finally {
      handshakes.runningCount -= 1;
      if (handshakes.queuedCount + handshakes.runningCount === 0) this.#handshakes.delete(host);
    }
  }

  /** A node with a running handshake has its turn. Those of a jump host may be for other nodes. */
  isLoginQueued({ address, jump }: Pick<Node, "address" | "jump">): boolean {
    if (this.#handshakes.size === 0) return false;
    const handshakesOf = ({ host, port }: Node["address"]): Handshakes | undefined =>
      this.#handshakes.get(`${host}:${port}`);
    const own = handshakesOf(address);
    if (own !== undefined) return own.runningCount === 0;
    return jump.some((hop) => (handshakesOf(hop)?.queuedCount ?? 0) > 0);
  }
}
