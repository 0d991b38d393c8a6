// Implements `davit function dev`, which runs a serverless function on this machine with the same bundler and runtime
// as the cluster. The function restarts when one of its files changes. While the sources have an error, the last good
// version keeps running.

import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { RUNTIME_SUBCOMMAND, RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import type { BundleResult } from "#function-build/bundle.ts";
import { projectFolderOf } from "#function-build/project.ts";
import { type CliContext, printInfo, delay } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { renderError } from "../../render/error.ts";
import { runBuildScript } from "./build-script.ts";
import { codeOf, LocalFiles } from "./files-dev.ts";
import { type FunctionSource, loadFunction } from "./load.ts";

/** Interval for checking files for changes. Polling works with every editor and on shared folders. */
const POLL_INTERVAL_MS = 150;
/** How long a version may take to close its WebSockets and finish its requests. A reload must not feel slow. */
const STOP_TIMEOUT_MS = 500;

type Variables = Readonly<Record<string, string>>;
/** `mounts` is only compared: it changes whenever one of the project files that are deployed with the code changes. */
type FunctionVersion = {
  readonly files: BundleResult["files"];
  readonly env: Variables;
  readonly cron: string;
  readonly mounts: unknown;
};

/** With `isScheduled`, runs the function once, as a schedule would. Otherwise serves it on `port` until Ctrl-C. */
export async function runFunctionLocally(
  context: CliContext,
  source: FunctionSource,
  port: number,
  isScheduled: boolean,
): Promise<void> {
  if (source.flags.build === true) await runBuildScript(context, source.path);
  const localFunction = new LocalFunction(context, source);
  const abortController = new AbortController();
  const removeInterruptListener = context.onInterrupt(() => abortController.abort());
  try {
    const version = await localFunction.load();
    if (isScheduled) {
      const child = await localFunction.start(version, {
        [RUNTIME_VARIABLES.dueAtMs]: String(context.nowMs()),
        [RUNTIME_VARIABLES.cron]: version.cron,
        [RUNTIME_VARIABLES.localPort]: String(port),
      });
      abortController.signal.addEventListener("abort", () => child.kill("SIGKILL"));
      if ((await child.exited) !== 0) context.process.exitCode = EXIT.failed;
      return;
    }
    const runtimeEnv = { [RUNTIME_VARIABLES.localPort]: String(requireFreePort(port)) };
    await localFunction.start(version, runtimeEnv);
    while (!abortController.signal.aborted) {
      await localFunction.reloadIfChanged(runtimeEnv);
      await delay(context, POLL_INTERVAL_MS);
    }
  } finally {
    removeInterruptListener();
    await localFunction.close();
  }
}

/** Returns the requested port if it is free. If `requestedPort` is 0, returns any free port. */
function requireFreePort(requestedPort: number): number {
  try {
    const listener = Bun.listen({
      hostname: "127.0.0.1",
      port: requestedPort,
      exclusive: true,
      socket: { data: () => undefined },
    });
    const { port } = listener;
    listener.stop(true);
    return port;
  } catch (cause) {
    throw new DavitError("conflict", `cannot listen on port ${requestedPort}: it is in use, or needs root`, {
      hint: "choose another one with --port",
      cause,
    });
  }
}

class LocalFunction {
  readonly #context: CliContext;
  readonly #source: FunctionSource;
  readonly #tempDir = mkdtempSync(join(tmpdir(), "davit-function-"));
  readonly #files = new LocalFiles(join(this.#tempDir, "files"));
  /** The last change time (ctime) of each watched path. */
  readonly #changeTimes = new Map<string, number | undefined>();
  #child: Bun.Subprocess | undefined;
  #runningVersion: FunctionVersion | undefined;
  #lastError = "";

  constructor(context: CliContext, source: FunctionSource) {
    this.#context = context;
    this.#source = source;
  }

  async load(): Promise<FunctionVersion> {
    const { path, flags } = this.#source;
    const bundles = new Map<string, BundleResult>();
    for (const file of [path, ...this.#changeTimes.keys()]) this.#changeTimes.set(file, changeTimeOf(file));
    try {
      const { stack } = await loadFunction(this.#context, this.#source, bundles);
      const [bundle] = bundles.values();
      const [service, job] = stack.services;
      const { env = {}, mounts } = service?.template.container ?? {};
      for (const file of this.#files.update(bundle?.project))
        if (!this.#changeTimes.has(file)) this.#changeTimes.set(file, changeTimeOf(file));
      return {
        files: codeOf(bundle, env),
        env,
        mounts,
        cron: job?.job?.schedule?.cron ?? "",
      };
    } finally {
      const sources = [...bundles.values()].flatMap((bundle) => bundle.sources);
      const envFiles = (flags.envFile ?? []).map((file) => resolve(this.#context.cwd, file));
      const projectFiles = sources.filter((file) => !file.includes("/node_modules/"));
      // Folders are watched too, because they change when a missing file or package appears.
      const packageFolders = [this.#context.cwd, projectFolderOf(path)].map((folder) => join(folder, "node_modules"));
      for (const file of [...projectFiles, ...projectFiles.map(dirname), ...packageFolders, ...envFiles])
        if (!this.#changeTimes.has(file)) this.#changeTimes.set(file, changeTimeOf(file));
    }
  }

  async reloadIfChanged(runtimeEnv: Variables): Promise<void> {
    if (this.#child !== undefined && (this.#child.exitCode ?? this.#child.signalCode) !== null) {
      printInfo(this.#context, "the function has ended; save one of its files to start it again");
      await this.#stop();
    }
    if ([...this.#changeTimes].every(([file, changeTime]) => changeTimeOf(file) === changeTime)) return;
    try {
      const version = await this.load();
      if (this.#lastError !== "" || !Bun.deepEquals(version, this.#runningVersion))
        await this.start(version, runtimeEnv);
      this.#lastError = "";
    } catch (error) {
      const text = renderError(error, false);
      if (text !== this.#lastError) printInfo(this.#context, text);
      this.#lastError = text;
    }
  }

  /**
   * Starts a version in a child process. As in the cluster, the function gets only the configured variables and
   * inherits none from the shell.
   */
  async start(version: FunctionVersion, runtimeEnv: Variables): Promise<Bun.Subprocess> {
    await this.#stop();
    const folder = join(this.#tempDir, "bundle");
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    for (const [name, bytes] of version.files) writeFileSync(join(folder, name), bytes);
    const davitCommand = Bun.main.includes("/$bunfs/") ? [process.execPath] : [process.execPath, Bun.main];
    this.#runningVersion = version;
    this.#child = Bun.spawn([...davitCommand, RUNTIME_SUBCOMMAND, folder], {
      cwd: folder,
      env: { ...this.#files.prepare(version.env), ...runtimeEnv, TMPDIR: folder },
      stdio: ["ignore", "inherit", "inherit"],
      ipc: (port: unknown) =>
        printInfo(this.#context, `listening on http://127.0.0.1:${Number(port)}; changes reload it, Ctrl-C stops it`),
    });
    return this.#child;
  }

  async close(): Promise<void> {
    await this.#stop();
    this.#files.remove();
    rmSync(this.#tempDir, { recursive: true, force: true });
  }

  async #stop(): Promise<void> {
    const child = this.#child;
    child?.kill("SIGTERM");
    const cancelKill = this.#context.setTimer(STOP_TIMEOUT_MS, () => child?.kill("SIGKILL"));
    await child?.exited;
    cancelKill();
    // The runtime may have made its working directory read-only, and then it could not be deleted.
    const folder = join(this.#tempDir, "bundle");
    for (const entry of child === undefined ? [] : readdirSync(folder, { withFileTypes: true }))
      if (entry.isDirectory()) chmodSync(join(folder, entry.name), 0o700);
    this.#child = undefined;
    this.#runningVersion = undefined;
  }
}

function changeTimeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.ctimeMs;
}
