// Runs CLI commands in this process, with a client for a test API server, captured output and a fake clock. Short
// delays elapse immediately; longer ones elapse when the test advances the clock.

import { Readable } from "node:stream";
import { type CliContext, columnsOf, type StreamName, type Terminal, type CoordinatorHost } from "#cli/base/context.ts";
import type { Cluster, ClusterFlags } from "#cli/connection/choose-cluster.ts";
import { ClusterSelection } from "#cli/connection/cluster-selection.ts";
import { runCommandLine } from "#cli/run.ts";
import type { DavitClient } from "#client/types.ts";
import { UP_HELP } from "#coordinator/base/options.ts";
import type { Restorer } from "#ports/restorer.ts";
import { createNextRunCalculator } from "#system/calendar.ts";

export type HarnessOptions = {
  readonly client?: DavitClient;
  readonly isStdinFile?: boolean;
  readonly isTerminal?: boolean;
  readonly hasColor?: boolean;
  /** Answers to prompts, in order. If absent, the CLI cannot prompt. */
  readonly answers?: readonly (string | undefined)[];
  readonly stdin?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly size?: { readonly columns: number; readonly rows: number };
  readonly nowMs?: number;
  /** Selects the delays that elapse immediately. Default: up to one second. */
  readonly passes?: (delayMs: number) => boolean;
  /** The coordinator's machine. If absent, it is unreachable. */
  readonly coordinatorHost?: CoordinatorHost;
  readonly isCoordinatorLocal?: boolean;
  readonly restorer?: Restorer;
};

export class Harness {
  stdout = "";
  stderr = "";
  /** Standard output and standard error in the order written, as a terminal receives them. */
  screen = "";
  /** Binary output. */
  readonly piped: Uint8Array[] = [];
  readonly asked: string[] = [];
  readonly terminalEvents: string[] = [];
  onKey: ((bytes: Uint8Array) => void) | undefined;
  onKeysEnd: (() => void) | undefined;
  onResized: (() => void) | undefined;
  nowMs: number;
  /** The cluster that the last command connected to. */
  cluster: Cluster | undefined;
  readonly #options: HarnessOptions;
  readonly #answers: (string | undefined)[];
  readonly #timers = new Map<() => void, number>();
  #interrupt: (() => void) | undefined;

  constructor(options: HarnessOptions = {}) {
    this.#options = options;
    this.#answers = [...(options.answers ?? [])];
    this.nowMs = options.nowMs ?? 1_000_000;
  }

  /** Runs a command to completion and returns its exit code. */
  async run(...argv: string[]): Promise<number> {
    return await runCommandLine(argv, {
      contextFor: (flags) => this.context(flags),
      writeError: (text) => this.#write("stderr", text),
      errorColumns: columnsOf(this.#terminal(), "stderr"),
      showStackTrace: false,
      upCommandHelp: async () => UP_HELP,
    });
  }

  /** Simulates Ctrl-C. */
  interrupt(): void {
    this.#interrupt?.();
  }

  /** Whether a waiting command has received its first progress: it then has a timer to refresh it, shorter than any timeout. */
  get hasProgress(): boolean {
    return this.canInterrupt && this.#timers.values().some((delayMs) => delayMs < 2_000);
  }

  get canInterrupt(): boolean {
    return this.#interrupt !== undefined;
  }

  /** Advances the clock and fires every timer that is due within this time. */
  elapse(ms: number): void {
    this.nowMs += ms;
    for (const [run, delayMs] of new Map(this.#timers)) {
      if (delayMs > ms) continue;
      this.#timers.delete(run);
      run();
    }
  }

  context(flags: ClusterFlags = {}): CliContext {
    const { client, isTerminal = false, hasColor = false, answers, stdin = "", env = {}, cwd = "/" } = this.#options;
    const cluster = new ClusterSelection(flags, env);
    return {
      cluster,
      process: {
        stdout: { write: (text) => this.#write("stdout", text) },
        stderr: { write: (text) => this.#write("stderr", text) },
        exitCode: null,
      },
      env,
      cwd,
      isTerminal,
      hasColor: { stdout: hasColor, stderr: hasColor },
      canPrompt: answers !== undefined,
      terminal: this.#terminal(),
      nowMs: () => this.nowMs,
      loadNextRunTime: async () => createNextRunCalculator(),
      setTimer: (delayMs, run) => this.#after(delayMs, run),
      client: async () => {
        if (client === undefined) throw new Error("this command needs no coordinator");
        this.cluster = cluster.current;
        return client;
      },
      isCoordinatorLocal: () => this.#options.isCoordinatorLocal ?? true,
      openCoordinatorHost: async () => this.#options.coordinatorHost,
      restorer: async () => {
        if (this.#options.restorer === undefined) throw new Error("this command restores nothing");
        return this.#options.restorer;
      },
      prompt: async (question) => {
        this.asked.push(question);
        return this.#answers.shift();
      },
      writeStdoutBytes: this.#options.isTerminal === true ? undefined : async (bytes) => void this.piped.push(bytes),
      readStdinBytes:
        this.#options.isTerminal === true
          ? undefined
          : async function* () {
              yield Buffer.from(stdin, "latin1");
            },
      openStdinFile: () =>
        this.#options.isStdinFile === true ? Readable.from([Buffer.from(stdin, "latin1")]) : undefined,
      readStdin: async () => stdin,
      onInterrupt: (interrupted) => {
        this.#interrupt = interrupted;
        return () => (this.#interrupt = undefined);
      },
    };
  }

  #after(delayMs: number, run: () => void): () => void {
    const passes = this.#options.passes ?? ((ms) => ms <= 1_000);
    if (passes(delayMs)) {
      const timer = setImmediate(() => {
        this.nowMs += delayMs;
        run();
      });
      return () => clearImmediate(timer);
    }
    this.#timers.set(run, delayMs);
    return () => void this.#timers.delete(run);
  }

  #terminal(): Terminal {
    const told = (event: string) => () => void this.terminalEvents.push(event);
    return {
      isInteractive: this.#options.isTerminal ?? false,
      isTty: { stdout: this.#options.isTerminal ?? false, stderr: this.#options.isTerminal ?? false },
      size: () => this.#options.size ?? { columns: 80, rows: 24 },
      onResize: (resized) => ((this.onResized = resized), told("resize off")),
      enableRawMode: () => (told("raw on")(), told("raw off")),
      onInput: (receive, ended) => {
        this.onKey = receive;
        this.onKeysEnd = ended;
        return told("input off");
      },
      write: (stream, bytes) => this.#write(stream, new TextDecoder().decode(bytes)),
    };
  }

  #write(stream: StreamName, text: string): void {
    this[stream] += text;
    this.screen += text;
  }
}
