// Implements a client that repeatedly requests a page from a lab host, each time on a new connection, and records which
// container responded. It runs as a process of this machine in the host's network namespace: hosts have no JavaScript
// runtime, and a shell loop would cost five processes per request.

import { spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import type { Lab } from "../lab.ts";

/** `host` is the host name of the container that responded, or undefined if the request failed. */
export type RequestRecord = { readonly atMs: number; readonly host: string | undefined };

/** Longer than a busy machine needs to respond. A request to an unused address fails after three seconds. */
const REQUEST_TIMEOUT_MS = 10_000;
const PAUSE_MS = 50;

export class HostClient {
  readonly asked: RequestRecord[] = [];
  readonly #stop: () => Promise<void>;

  constructor(lab: Lab, from: string, url: string) {
    const [program, ...rest] = [...lab.networkOf(from), process.execPath, import.meta.filename, url] as const;
    const child = spawn(program, rest, { stdio: ["pipe", "pipe", "inherit"] });
    const closed = new Promise<void>((resolve) => child.once("close", () => resolve()));
    createInterface({ input: child.stdout }).on("line", (line) => this.asked.push(JSON.parse(line) as RequestRecord));
    this.#stop = () => {
      child.stdin.end();
      return closed;
    };
  }

  /** Stops the client and returns all recorded requests. */
  async stop(): Promise<readonly RequestRecord[]> {
    await this.#stop();
    return this.asked;
  }

  since(atMs: number): readonly RequestRecord[] {
    return this.asked.filter((one) => one.atMs > atMs);
  }
}

async function askOnce(url: string): Promise<string | undefined> {
  try {
    const answer = await fetch(url, { keepalive: false, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });
    return /^host=(\S+)/m.exec(await answer.text())?.[1];
  } catch {
    return undefined;
  }
}

async function ask(url: string): Promise<never> {
  process.stdin.resume().once("end", () => process.exit(0));
  for (;;) {
    const atMs = Date.now();
    process.stdout.write(`${JSON.stringify({ atMs, host: await askOnce(url) })}\n`);
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

if (import.meta.main) await ask(process.argv[2] ?? "");
