// Implements the command loop of the scale test's helper processes: one JSON line per command on stdin, and one per
// response on stdout. The process exits when stdin closes.

import { createInterface } from "node:readline";

/** Passes each command from stdin to the handler and prints its response. */
export function serveCommands(handle: (command: unknown) => Promise<unknown>): void {
  createInterface({ input: process.stdin }).on("line", (line) => {
    const { id, command } = JSON.parse(line) as { readonly id: number; readonly command: unknown };
    void handle(command).then((answer) => console.log(JSON.stringify({ id, answer })));
  });
  process.stdin.on("end", () => process.exit(0));
}
