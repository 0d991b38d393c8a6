// Defines the interfaces through which the coordinator connects to a node's agent. The SSH adapter and the simulator
// implement them.

import type { AgentFrame, CoordinatorFrame } from "#core/protocol/frames.ts";

/** An open control stream, which delivers frames in order until it closes. */
export interface ControlStream {
  send(frame: CoordinatorFrame): void;
  /**
   * True while a large frame is waiting to be written. If another large frame is sent during that time, the stream
   * counts as stuck and is closed.
   */
  readonly hasPendingLargeFrame?: boolean;
  /** Sets the listener for incoming frames, which arrive in order. Call it before anything is read. */
  onFrame(listener: (frame: AgentFrame) => void): void;
  /** Sets the listener for the closing of the stream. The listener is called one time, and receives the reason. */
  onClose(listener: (reason: string) => void): void;
  close(reason: string): void;
}

/** Opens connections to agents. */
export interface AgentDialer<Target> {
  /**
   * Opens the control stream to the node `target`. If `via` is given, the stream goes through the connection to that
   * other node. Rejects with `ssh_failed` and a readable message.
   */
  openControlStream(target: Target, via?: Target): Promise<ControlStream>;
}
