// Defines how an agent connects to other agents and probes containers, by TCP over the mesh (the private network
// between the nodes). The simulator has its own implementation.

import type { PeerFrame } from "#core/protocol/peer-frames.ts";

/**
 * A stream between two agents. It delivers frames in order until it closes. It checks only that each incoming frame is
 * an object with a `type`.
 */
export interface PeerStream {
  send(frame: PeerFrame): void;
  /** Sets the listener for incoming frames, which arrive in order. Call it before anything is read. */
  onFrame(listener: (frame: { readonly type: string }) => void): void;
  /** Sets the listener for the closing of the stream. The listener is called one time, and receives the reason. */
  onClose(listener: (reason: string) => void): void;
  close(reason: string): void;
}

export interface PeerLinks {
  /** Opens a stream to the agent at a mesh address. On failure it rejects within seconds, with a readable message. */
  dial(address: string): Promise<PeerStream>;
  /**
   * Starts listening on a mesh address, and stops listening on the previous address. Does nothing if the address is
   * unchanged. Rejects if the address is not assigned to this node yet.
   */
  listenAt(address: string, onConnection: (stream: PeerStream, remoteAddress: string) => void): Promise<void>;
  /** Whether a container responds at its address within half a second. A refused connection counts as a response. */
  isReachable(address: string): Promise<boolean>;
  /**
   * Estimates how many packets other programs and containers have sent from this node to other nodes. Only the
   * difference between two results has a meaning, and it may be negative.
   */
  countOtherPackets(): number;
  close(): void;
}
