// Implements `davit agent dial control|http`, which connects standard input and output to one of the agent's sockets.
// The command is the fallback for hosts whose sshd forbids forwarding. It runs as the user `davit` in an SSH session.
// With a path, the command line uses it in the same way for the coordinator's socket, with the rights of its own login.

import { createConnection } from "node:net";

/** Prints `greeting` to standard error once it is connected. Resolves with the exit code when either side closes. */
export function dial(socketPath: string, greeting = ""): Promise<number> {
  return new Promise((resolve) => {
    const socket = createConnection(socketPath);
    socket.on("connect", () => {
      if (greeting !== "") process.stderr.write(`${greeting}\n`);
      process.stdin.pipe(socket);
      socket.pipe(process.stdout);
    });
    // The process exits next, so a slow reader must have got everything.
    socket.on("close", () => process.stdout.write("", () => resolve(0)));
    socket.on("error", (error) => {
      process.stderr.write(`davit: cannot connect to the agent: ${error.message}\n`);
      resolve(1);
    });
  });
}
