// Puts one connection into the queue of a listening socket, without knowing the program's protocol.

import { connect } from "node:net";

/** A local connection that takes longer is being dropped, and nothing can be learnt from it. */
const TIMEOUT_MS = 2_000;

/** Apache and others get a connection only once the client has sent data or ended it, so this waits for the end. */
export function connectOnce(address: string, port: number): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port, timeout: TIMEOUT_MS });
    socket.on("connect", () => socket.end(() => socket.destroy()));
    socket.on("timeout", () => socket.destroy());
    socket.on("error", () => resolve());
    socket.on("close", () => resolve());
  });
}
