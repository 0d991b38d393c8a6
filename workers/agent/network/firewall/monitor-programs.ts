// Runs the programs that print the kernel's network changes, such as `nft monitor`. Listeners that ask for the same
// command share one process, because each `nft` needs about 4 MiB.

import { type ChildProcess, spawn } from "node:child_process";

export type MonitorCommand = readonly [string, ...string[]];

export type MonitorListener = {
  /** Called whenever the program prints something, with the lines that are complete. */
  readonly onLines: (lines: readonly string[]) => void;
  /** The program has ended. A listener that still needs it must listen again. */
  readonly onExit: () => void;
};

type Program = { readonly process: ChildProcess; readonly listeners: Set<MonitorListener> };

export class MonitorPrograms {
  readonly #running = new Map<string, Program>();

  /** Starts the program unless it runs. Returns a function that stops listening; the last one ends the program. */
  listen(argv: MonitorCommand, listener: MonitorListener): () => void {
    const key = argv.join(" ");
    const program = this.#running.get(key) ?? this.#start(key, argv);
    program.listeners.add(listener);
    return () => {
      program.listeners.delete(listener);
      if (program.listeners.size > 0) return;
      this.#forget(key, program);
      program.process.kill("SIGKILL");
    };
  }

  #start(key: string, [name, ...args]: MonitorCommand): Program {
    const process = spawn(name, args, { stdio: ["ignore", "pipe", "ignore"] });
    const program: Program = { process, listeners: new Set() };
    this.#running.set(key, program);
    let partialLine = "";
    process.stdout.setEncoding("utf8").on("data", (text: string) => {
      const lines = (partialLine + text).split("\n");
      partialLine = lines.pop() ?? "";
      for (const { onLines } of program.listeners) onLines(lines);
    });
    process.on("error", () => undefined);
    process.on("close", () => {
      this.#forget(key, program);
      for (const { onExit } of program.listeners) onExit();
    });
    return program;
  }

  /** A killed program may end after its successor has started. */
  #forget(key: string, program: Program): void {
    if (this.#running.get(key) === program) this.#running.delete(key);
  }
}
