// Runs a program as a serverless function in a local process, with the real bundler, loader and runtime.

import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach } from "vitest";
import { codeOf, LocalFiles } from "#cli/commands/functions/files-dev.ts";
import type { FunctionFlags } from "#cli/commands/functions/flags.ts";
import { loadFunction } from "#cli/commands/functions/load.ts";
import { renderError } from "#cli/render/error.ts";
import { RUNTIME_SUBCOMMAND, RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import type { BundleResult } from "#function-build/bundle.ts";
import { Harness } from "#test/cli/harness.ts";

const ROOT = join(import.meta.dirname, "..", "..");
/** With this pool, the runtime takes the test's requests for those of an ingress. */
const LOOPBACK_POOL = "127.0.0.0/16";

export type Files = Readonly<Record<string, string | Uint8Array>>;

const running = new Set<Bun.Subprocess>();

/** Call it once in each test file. */
export function stopFunctionsAfterEach(): void {
  afterEach(() => {
    for (const child of running) child.kill("SIGKILL");
    running.clear();
  });
}

/** Writes a project that can import this repository's packages, and returns its folder. */
export function writeProject(files: Files): string {
  const parent = mkdtempSync(join(tmpdir(), "program-"));
  symlinkSync(join(ROOT, "node_modules"), join(parent, "node_modules"));
  const folder = join(parent, "shop");
  mkdirSync(folder);
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
  return folder;
}

/** Loads a file or folder of a project as `function deploy` does. `said` is what the command prints. */
export async function load(files: Files, target: string, flags: FunctionFlags = {}) {
  const cwd = writeProject(files);
  const cli = new Harness({ cwd });
  const path = join(cwd, target);
  const bundles = new Map<string, BundleResult>();
  const { stack } = await loadFunction(cli.context(), { name: "shop", path, flags }, bundles).catch(
    (error: unknown) => {
      throw new Error(renderError(error, false));
    },
  );
  return { services: stack.services, bundle: [...bundles.values()][0], said: cli.stderr };
}

export class RunningFunction {
  readonly child: Bun.Subprocess<"ignore", "pipe", "pipe">;
  readonly port: number;
  /** Resolves with false if the process ends before it listens. */
  readonly isListening: Promise<boolean>;
  log = "";
  #logChanged = Promise.withResolvers<void>();

  constructor(bundle: BundleResult | undefined, env: Readonly<Record<string, string>>) {
    const folder = mkdtempSync(join(tmpdir(), "bundle-"));
    for (const [name, bytes] of codeOf(bundle, env)) writeFileSync(join(folder, name), bytes);
    const files = new LocalFiles(`${folder}-files`);
    files.update(bundle?.project);
    const listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
    this.port = listener.port;
    listener.stop(true);
    const listening = Promise.withResolvers<boolean>();
    this.child = Bun.spawn([process.execPath, join(ROOT, "src/main.ts"), RUNTIME_SUBCOMMAND, folder], {
      cwd: folder,
      env: {
        ...files.prepare(env),
        [RUNTIME_VARIABLES.localPort]: String(this.port),
        [RUNTIME_VARIABLES.addressPool]: LOOPBACK_POOL,
        TMPDIR: folder,
      },
      stdio: ["ignore", "pipe", "pipe"],
      ipc: () => listening.resolve(true),
    });
    running.add(this.child);
    void Promise.all([this.#read(this.child.stdout), this.#read(this.child.stderr)]).then(() =>
      listening.resolve(false),
    );
    this.isListening = listening.promise;
  }

  fetch(path = "/", init: BunFetchRequestInit = {}): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.port}${path}`, init);
  }

  /** Returns the status and the body. */
  async ask(path = "/", init: BunFetchRequestInit = {}): Promise<string> {
    const answer = await this.fetch(path, init);
    return `${answer.status} ${(await answer.text()).trim()}`;
  }

  async untilLogged(text: string): Promise<void> {
    while (!this.log.includes(text)) await this.#logChanged.promise;
  }

  async #read(stream: ReadableStream<Uint8Array>): Promise<void> {
    for await (const bytes of stream) {
      this.log += Buffer.from(bytes).toString();
      this.#logChanged.resolve();
      this.#logChanged = Promise.withResolvers();
    }
  }
}

/** Starts a program without waiting for it. A text is the content of index.ts. Otherwise the folder is deployed. */
export async function launch(program: string | Files, flags: FunctionFlags = {}): Promise<RunningFunction> {
  const { services, bundle } = await (typeof program === "string"
    ? load({ "index.ts": program }, "index.ts", flags)
    : load(program, ".", flags));
  return new RunningFunction(bundle, services[0]?.template.container.env ?? {});
}

/** Starts a program, and throws its log if it does not listen. */
export async function start(program: string | Files, flags: FunctionFlags = {}): Promise<RunningFunction> {
  const started = await launch(program, flags);
  if (await started.isListening) return started;
  throw new Error(`the function has ended: ${started.log}`);
}
