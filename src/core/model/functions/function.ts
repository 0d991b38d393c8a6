// Defines the constants for serverless functions, shared by the CLI, the coordinator, agents and the function runtime.
// A function is a service with a reserved image name. Its bundled code is a folder that is deployed with the stack, so
// versions, rollbacks and backups need no special handling. Pure.

import { type ContainerSpec, DEFAULT_STOP_GRACE_MS } from "../services/service-spec.ts";

/** The reserved image name of functions. Nodes build this image themselves and never pull it from a registry. */
export const FUNCTION_IMAGE = "davit:function";
export const FUNCTION_PORT = 8_080;
/** The path of the bundle in the container. Each file in it is compressed with zstd and ends in COMPRESSED_SUFFIX. */
export const BUNDLE_FOLDER = "/function";
export const COMPRESSED_SUFFIX = ".zst";
export const BUNDLE_MAIN = "function.mjs";
/**
 * If a program runs from its source files, the bundle only imports the program, and exports its module under this name.
 */
export const LOADED_EXPORTS = "davitLoadedExports";
/** Size limit for the code and its imported files, before compression and without the source map. */
export const MAX_BUNDLE_BYTES = 5 * 1024 * 1024;
/**
 * The default request timeout. It is shorter than the ingress timeout of 60 s, so that a timeout appears in the
 * function's log.
 */
export const DEFAULT_REQUEST_TIMEOUT_MS = 30_000;
/** The default limit of a request's body. It equals Bun's default. */
export const DEFAULT_MAX_BODY_BYTES = 128 * 1024 * 1024;
/** The job that calls the `scheduled` handler is named after the function, plus this suffix. */
export const SCHEDULED_SUFFIX = "-scheduled";
/**
 * The first argument that makes the davit binary act as the function runtime. The second argument is the bundle's
 * folder.
 */
export const RUNTIME_SUBCOMMAND = "run-function";
/** The path of the davit binary in a function's container. */
export const RUNTIME_PATH = "/davit";

/** This file exists in a function's container while work that was passed to `waitUntil` goes on. */
export const BACKGROUND_WORK_FILE = "/tmp/.davit-background-work";

/** Environment variables that configure the runtime. */
export const RUNTIME_VARIABLES = {
  timeoutMs: "DAVIT_FUNCTION_TIMEOUT_MS",
  maxBodyBytes: "DAVIT_FUNCTION_MAX_BODY_BYTES",
  /** Set for a project with a Wrangler file: its WorkerSettings as JSON. */
  worker: "DAVIT_FUNCTION_WORKER",
  /** Set for the task that serves HTTP requests, if the function also has a job that calls its `scheduled` handler. */
  hasSchedule: "DAVIT_FUNCTION_HAS_SCHEDULE",
  /** Set for a job's task: the runtime calls `scheduled` with this time, then exits. */
  dueAtMs: "DAVIT_FUNCTION_DUE_AT_MS",
  cron: "DAVIT_FUNCTION_CRON",
  /** Set by the agent. The runtime uses it to recognise requests from the ingress. */
  addressPool: "DAVIT_FUNCTION_ADDRESS_POOL",
  /** Set by the agent: the full name of the service. */
  service: "DAVIT_FUNCTION_SERVICE",
  /** Set by the agent: the task's `stop_grace_period`. */
  stopGraceMs: "DAVIT_FUNCTION_STOP_GRACE_MS",
  /**
   * Makes a working directory in memory read-only. Not set for a single file with a default export, because such a
   * function may rely on writing there.
   */
  isReadOnly: "DAVIT_FUNCTION_READ_ONLY",
  /** Set by `davit function dev`: the port to listen on, on the loopback address. */
  localPort: "DAVIT_FUNCTION_LOCAL_PORT",
} as const;

/** What the runtime must know about a Cloudflare Worker. */
export type WorkerSettings = {
  /** The variables whose values are JSON. The Worker gets them parsed. */
  readonly jsonVariables: readonly string[];
};

/** The global object through which bundled code reaches the runtime's `Deno` and `cloudflare:workers`. */
export const RUNTIME_GLOBAL = "davitFunctionRuntime";
/** The members of `Deno` that the runtime has. */
export const DENO_MEMBERS = [
  "serve",
  "upgradeWebSocket",
  "env",
  "readFile",
  "readTextFile",
  "readTextFileSync",
  "cwd",
  "exit",
] as const;
/** A program may export a handler under each of these names. */
export const HTTP_METHODS: readonly string[] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/**
 * The revision of the runtime's code in workers/function. Increase it after changing that code, so that running
 * functions are restarted with the new runtime. test/function/revision.test.ts fails until you do.
 */
const RUNTIME_REVISION = 4;

/** Identifies the runtime version. When it changes on the nodes, the tasks of all functions are replaced. */
export function runtimeVersion(bunVersion: string): string {
  return `Bun ${bunVersion}, revision ${RUNTIME_REVISION}`;
}

export function isServerlessFunction({ image }: { readonly image: string }): boolean {
  return image === FUNCTION_IMAGE;
}

/**
 * Returns how long a container may take to stop. A function with the default grace period gets its request timeout in
 * addition, for open requests and for work after them.
 */
export function stopTimeoutMs({
  image,
  env,
  stopGraceMs,
}: Pick<ContainerSpec, "image" | "env" | "stopGraceMs">): number {
  if (!isServerlessFunction({ image }) || stopGraceMs !== DEFAULT_STOP_GRACE_MS) return stopGraceMs;
  return stopGraceMs + (Number(env[RUNTIME_VARIABLES.timeoutMs]) || DEFAULT_REQUEST_TIMEOUT_MS);
}

/**
 * Returns the name of a function's stack. Each function has its own stack. The prefix prevents that stack from
 * replacing a Compose project that has the same name as the function.
 */
export function functionStackName(name: string): string {
  return `fn-${name}`;
}
