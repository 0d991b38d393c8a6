// Runs a UDP server that survives clients which have gone away. If a reply reaches a closed port, the kernel reports
// an error on the server's socket. Bun ends the process for such an error, unless it is handled.

/** Handles one packet. `bytes` is valid only during the call, but `reply` may be called later. */
type PacketHandler = (bytes: Uint8Array, from: string, reply: (answer: Uint8Array) => void, fromPort: number) => void;

/** Starts the server. Rejects with the system's error if the address does not exist or the port is in use. */
export function listenOnUdp(
  address: string,
  port: number,
  onPacket: PacketHandler,
): Promise<{ readonly port: number; close(): void }> {
  return Bun.udpSocket({
    hostname: address,
    port,
    socket: {
      data(socket, bytes, fromPort, from) {
        const reply = (answer: Uint8Array): void => {
          const send = (): boolean => trySend(() => socket.send(answer, fromPort, from));
          // The error that an earlier reply has caused fails the next send, whichever client that is for.
          if (!send()) send();
        };
        onPacket(bytes, from, reply, fromPort);
      },
      // A rejected reply counts as a lost packet.
      error() {},
    },
  });
}

/** Returns false if sending a packet throws. UDP may lose packets anyway, so callers need not report that. */
export function trySend(send: () => unknown): boolean {
  try {
    send();
    return true;
  } catch {
    return false;
  }
}
