// The logs of one node: the agent's real archive, search and helper process, in front of a small Docker that only
// serves logs. Tests add containers, and remove them as the agent would.

import { mkdtempSync, rmSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import { onTestFinished } from "vitest";
import type { LogRetention } from "#core/model/nodes/log-retention.ts";
import type { AttemptLog, ListLogsRequest, ReadLogsMessage, ReadLogsRequest } from "#core/protocol/log-calls.ts";
import { NODE } from "#test/agent/agent-world.ts";
import type { AgentCore } from "#workers/agent/control/agent-core.ts";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { listLogs, sendSearchResults } from "#workers/agent/http/log-search.ts";
import { LogArchive } from "#workers/agent/logs/log-archive.ts";
import type { ObservedContainer, TaskRun } from "#workers/agent/plan/base/types.ts";
import { EngineView } from "#workers/agent/tasks/engine-view.ts";
import { FakeClock } from "./fake-clock.ts";
import { silentLog } from "./silent-log.ts";

/** The time of a line and its text. */
export type TimedText = readonly [atMs: number, text: string];

export class NodeLogs {
  /** It starts at the real time, because the age of a log is that of its file. */
  readonly clock = new FakeClock(0, Date.now());
  readonly directory: string;
  readonly archive: LogArchive;
  freeBytes = 100 * 2 ** 30;
  /** The run records of tasks whose containers have started again. */
  readonly runs = new Map<string, TaskRun>();
  readonly #output = new Map<string, readonly TimedText[]>();
  readonly #core: Pick<AgentCore, "engineView" | "runs" | "assignments" | "clock">;

  constructor() {
    const folder = mkdtempSync(join(tmpdir(), "davit-logs-"));
    const engineSocket = join(folder, "docker.sock");
    const server = Bun.serve({ unix: engineSocket, fetch: (request) => this.#respond(new URL(request.url)) });
    onTestFinished(async () => {
      await server.stop(true);
      rmSync(folder, { recursive: true, force: true });
    });
    const engine = new DockerEngine(engineSocket);
    this.directory = join(folder, "logs");
    this.archive = new LogArchive({
      engine,
      engineSocket,
      helperCommand: [process.execPath, join(import.meta.dirname, "../../src/main.ts"), "log-helper"],
      directory: this.directory,
      clock: this.clock,
      log: silentLog,
      readFreeBytes: () => this.freeBytes,
    });
    this.archive.configure(NODE);
    const assignments = { tasks: new Map() } as unknown as AgentCore["assignments"];
    const runs = { all: this.runs } as unknown as AgentCore["runs"];
    this.#core = { engineView: new EngineView(engine, "", () => true), runs, assignments, clock: this.clock };
  }

  async configure(logRetention: LogRetention): Promise<void> {
    this.archive.configure({ ...NODE, logRetention });
    await this.archive.prune();
  }

  add(log: Omit<AttemptLog, "startedAtMs">, output: readonly TimedText[], labels = {}): ObservedContainer {
    const container = {
      id: `${log.taskId}-${log.attempt}`,
      name: log.service,
      state: "exited",
      imageId: "",
      tty: true,
      startedAtMs: output[0]?.[0] ?? 0,
      labels: {
        "davit.service": log.service,
        "davit.service.id": log.serviceId,
        ...(log.stack !== undefined && { "davit.stack": log.stack }),
        "davit.task": log.taskId,
        "davit.slot": String(log.slot),
        ...(log.run !== undefined && { "davit.run": String(log.run) }),
        "davit.version": String(log.version),
        "davit.attempt": String(log.attempt),
        ...labels,
      },
    } as const;
    this.#output.set(container.id, output);
    this.#core.engineView.put(container);
    return container;
  }

  /** Saves the container's log and removes the container, even if saving fails. */
  async remove(container: ObservedContainer, signal = new AbortController().signal): Promise<void> {
    try {
      await this.archive.save(container, { run: this.runs.get(container.labels["davit.task"] ?? "") }, signal);
    } finally {
      this.#output.delete(container.id);
      this.#core.engineView.delete(container.id);
      await this.archive.prune();
    }
  }

  list(request: ListLogsRequest): ReturnType<typeof listLogs> {
    return listLogs({ core: this.#core, logArchive: this.archive }, request);
  }

  async read(
    request: ReadLogsRequest,
    onMessage: (message: ReadLogsMessage) => unknown,
    signal?: AbortSignal,
  ): Promise<void> {
    const response = Object.assign(new PassThrough(), { writeHead: () => undefined, flushHeaders: () => undefined });
    signal?.addEventListener("abort", () => response.destroy());
    const context = { core: this.#core, logArchive: this.archive };
    const sending = sendSearchResults(context, request, response as unknown as ServerResponse);
    for await (const line of createInterface({ input: response, ...(signal && { signal }) }))
      if (line !== "") await onMessage(JSON.parse(line) as ReadLogsMessage);
    await sending;
  }

  #respond({ pathname, searchParams }: URL): Response {
    if (pathname === "/_ping") return new Response("OK");
    const output = this.#output.get(pathname.split("/")[3] ?? "");
    if (output === undefined) return Response.json({ message: "No such container" }, { status: 404 });
    const lines = output
      .slice(-Number(searchParams.get("tail") ?? Infinity))
      .filter(([atMs]) => atMs >= Number(searchParams.get("since") ?? 0) * 1_000)
      .map(([atMs, text]) => `${new Date(atMs).toISOString().replace("Z", "000000Z")} ${text}\n`);
    return new Response(lines.join(""));
  }
}
