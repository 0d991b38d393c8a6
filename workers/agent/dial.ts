// Implements `davit agent dial control|http`, which connects standard input and output to one of the agent's sockets.
// The command is the fallback for hosts whose sshd forbids forwarding. It runs as the user `davit` in an SSH session.

import { createConnection } from "node:net";

/** Resolves with the exit code when either side closes. */
export function dial(socketPath: string): Promise<number> {
  return new Promise((resolve) => {
    const socket = createConnection(socketPath);
    socket.on("connect", () => {
      process.stdin.pipe(socket);
      socket.pipe(process.stdout);
    });
    socket.on("close", () => resolve(0));
    socket.on("error", (error) => {
      process.stderr.write(`davit: cannot connect to the agent: ${error.message}\n`);
      resolve(1);
    });
  });
}
