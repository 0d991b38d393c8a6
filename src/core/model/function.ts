// What the command line, the coordinator, agents and the runtime agree on about functions. A function is a service with a reserved image name.
// Its bundle is a folder that travels with the stack, so versions, rollbacks and backups need to know nothing about it. Pure.

/** Nodes create this image themselves; no registry is asked for it. */
export const FUNCTION_IMAGE = "davit:function";
export const FUNCTION_PORT = 8_080;
/** Where the container sees the bundle. Each file in it is compressed with zstd, and has PACKED after its name. */
export const BUNDLE_FOLDER = "/function";
export const PACKED = ".zst";
export const BUNDLE_MAIN = "function.mjs";
/** Code and imported files, before compression and without the source map. */
export const MAX_BUNDLE_BYTES = 5 * 1024 * 1024;
/** Shorter than the 60 s of the ingress, so that the function's log says what happened. */
export const DEFAULT_REQUEST_TIMEOUT_MS = 30_000;
/** The job that calls `scheduled` has the function's name with this after it. */
export const SCHEDULED_SUFFIX = "-scheduled";
/** The first argument with which the davit binary becomes the runtime. The second is the folder of the bundle. */
export const RUNTIME_ROLE = "run-function";

/** Environment variables that tell the runtime what to do. */
export const RUNTIME_VARIABLES = {
  timeoutMs: "DAVIT_FUNCTION_TIMEOUT_MS",
  /** Set for the server if a job calls `scheduled`. */
  hasSchedule: "DAVIT_FUNCTION_HAS_SCHEDULE",
  /** Set for a task of a job: the runtime calls `scheduled` with this time, and exits. */
  dueAtMs: "DAVIT_FUNCTION_DUE_AT_MS",
  cron: "DAVIT_FUNCTION_CRON",
  /** Set by `davit function dev`: a port of the loopback address. */
  localPort: "DAVIT_FUNCTION_LOCAL_PORT",
} as const;

/** Raise it with a change in workers/agent/function that running functions should get. */
const RUNTIME_REVISION = 1;

/** When this text changes on the nodes, the tasks of functions are replaced. */
export function runtimeName(bunVersion: string): string {
  return `Bun ${bunVersion}, revision ${RUNTIME_REVISION}`;
}

export function isFunction({ image }: { readonly image: string }): boolean {
  return image === FUNCTION_IMAGE;
}
