// Reads `x-davit.function`, which makes a service a serverless function: it runs a source file instead of an image.
// Before this module runs, the service gets default Compose keys and is parsed like any other service. This module adds
// the mount for the bundled code. If the function has a schedule, the module also adds a job. That job runs once at
// each scheduled time, regardless of the replica count. The module has no side effects.

import { posix } from "node:path";
import { FILE_VARIABLES, functionHas } from "#core/model/functions/function-files.ts";
import { BUNDLE_FOLDER, FUNCTION_PORT, RUNTIME_VARIABLES, SCHEDULED_SUFFIX } from "#core/model/functions/function.ts";
import { DEFAULT_RESPONSE_TIMEOUT_MS } from "#core/model/network/ingress.ts";
import type { FolderMount } from "#core/model/services/mounts.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY } from "#core/model/services/update-policy.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import type { ServiceContext } from "../resources/service-context.ts";
import { type ComposeNode, get, type MapNode, type SourceLocation } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import { type KeyTable, keyRow } from "../values/key-row.ts";
import { FUNCTION_DATA_KEYS, withData } from "./function-data.ts";
import { nodeAt, withDefaultMemory } from "./function-defaults.ts";
import { FUNCTION_FILE_KEYS, type FunctionProject, withFiles, type BundleMessage } from "./function-files.ts";
import { type WorkerDefaults, withWorkerSchedule, workerVariables } from "./function-worker.ts";
import { hasJobKeys, DEFAULT_JOB_RESTART_POLICY, type JobKeys, readJobKeys, readJob, readJobMode } from "./job.ts";

const FUNCTION_KEY_PATH = "services.*.x-davit.function";
const TIMEOUT_RANGE_MS = { min: 100, max: 3_600_000 } as const;
/** A route waits this much longer than its function, so that the function answers and logs a timeout itself. */
const ROUTE_TIMEOUT_MARGIN_MS = 5_000;
/** The default timeout of a scheduled run. Without it, one hanging run would make davit skip all later ones. */
const RUN_TIMEOUT_MS = 900_000;

export const FUNCTION_KEYS: KeyTable = {
  [FUNCTION_KEY_PATH]: keyRow(
    "davit",
    "a TypeScript or JavaScript file, or its project's folder, that runs instead of an image: [functions.md](functions.md)",
  ),
  [`${FUNCTION_KEY_PATH}.file`]: keyRow("davit"),
  [`${FUNCTION_KEY_PATH}.timeout`]: keyRow("davit", "requests that take longer get status 504; default: 30s"),
  [`${FUNCTION_KEY_PATH}.max_body`]: keyRow("davit", "larger request bodies get status 413; default: 128m"),
  ...FUNCTION_FILE_KEYS,
  ...FUNCTION_DATA_KEYS,
};

export type Bundle = {
  /** Compressed files by name. Empty if there are problems. */
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly problems: readonly BundleMessage[];
  readonly warnings: readonly BundleMessage[];
  /** Set for a project with a Wrangler file. */
  readonly worker?: WorkerDefaults;
  /** Absent if there are problems. */
  readonly project?: FunctionProject;
};

/** Returns the bundle for the absolute path of a source file, or undefined if it has not been bundled yet. */
export type FindBundle = (
  path: string,
  start: string | undefined,
  hasData: boolean,
  serviceKey: string,
) => Bundle | undefined;

type Context = ServiceContext & {
  readonly findBundle: FindBundle | undefined;
  readonly merged: MapNode;
  readonly secretFiles: readonly string[];
  readonly serviceKey: string;
};

/** Adds bundles and scheduled jobs to the functions in `specs`. `specs` and `activeServices` have the same order. */
export function withFunctions(
  stackContext: Omit<Context, "serviceKey">,
  specs: readonly ServiceSpec[],
  activeServices: readonly (readonly [string, MapNode])[],
): readonly ServiceSpec[] {
  // Each group holds a service, followed by its scheduled job if it has one.
  const groups = specs.map((spec, index) => {
    const [key, map] = activeServices[index] ?? ["", undefined];
    const extension = nodeAt(map, "x-davit");
    const node = nodeAt(extension, "function");
    if (node === undefined || extension?.kind !== "map") return [spec];
    const context = { ...stackContext, serviceKey: key };
    const path = `services.${key}`;
    const functionPath = `${path}.x-davit.function`;
    const { worker, project } = findBundleOf(context, node) ?? {};
    const sized = withDefaultMemory(spec, context.merged, key, project?.memoryBytes);
    const specWithCode = withRouteTimeouts(
      context,
      withVariables(withCode(context, sized, node, functionPath), workerVariables(worker, spec.template.container)),
      extension,
      path,
    );
    for (const text of project?.warningsFor?.(specWithCode) ?? [])
      context.reader.reportWarning(node.at, functionPath, text);
    const extensionWithSchedule =
      spec.job === undefined ? withWorkerSchedule(context.reader, extension, worker, functionPath) : extension;
    const keys = readJobKeys(context.reader, extensionWithSchedule, path);
    if (spec.job !== undefined || !hasJobKeys(keys)) return [specWithCode];
    const job = scheduledJob(context, specWithCode, keys, path);
    if (specs.some(({ name }) => name === job.name))
      context.reader.reportProblem(
        node.at,
        path,
        `needs the name ${key}${SCHEDULED_SUFFIX} for its scheduled job: rename the service that has this name`,
      );
    return [withVariables(specWithCode, { [RUNTIME_VARIABLES.hasSchedule]: "1" }), job];
  });
  const scheduledFunctionNames = new Set(
    groups.flatMap(([service, job]) => (job === undefined ? [] : (service?.name ?? []))),
  );
  return groups.flat().map((spec) => allowScheduledJobs(spec, scheduledFunctionNames));
}

function withCode(context: Context, spec: ServiceSpec, node: ComposeNode, path: string): ServiceSpec {
  const { reader } = context;
  const map = node.kind === "map" ? reader.section(node, path, FUNCTION_KEY_PATH) : undefined;
  const file = reader.text(map === undefined ? node : get(map, "file"), path) ?? "";
  reader.text(get(map, "start"), `${path}.start`);
  const timeoutMs = reader.duration(get(map, "timeout"), `${path}.timeout`);
  if (timeoutMs !== undefined && (timeoutMs < TIMEOUT_RANGE_MS.min || timeoutMs > TIMEOUT_RANGE_MS.max))
    reader.reportProblem(node.at, `${path}.timeout`, "must be between 100ms and 1h");
  const maxBodyBytes = reader.bytes(get(map, "max_body"), `${path}.max_body`);
  if (maxBodyBytes !== undefined && maxBodyBytes < 1)
    reader.reportProblem(node.at, `${path}.max_body`, "must be at least 1 byte");
  const specWithData = withData(context, spec, nodeAt(map, "data"), `${path}.data`);
  const project = findBundleOf(context, node)?.project;
  const specWithFiles = project && withFiles(context, specWithData, { node, path }, project);
  const { template } = specWithFiles ?? specWithData;
  const { mounts } = template.container;
  const hasData = functionHas(template.container, "data");
  if (mounts.some(({ target }) => `${target}/`.startsWith(`${BUNDLE_FOLDER}/`)))
    reader.reportProblem(
      node.at,
      path,
      `needs ${BUNDLE_FOLDER} for its code: choose another target for the mount there`,
    );
  const codeMount =
    file === ""
      ? reader.reportProblem(node.at, path, "needs a file, such as ./hello.ts")
      : bundleMount(
          context,
          file,
          node,
          path,
          specWithFiles !== undefined || hasData ? project?.collectedCode() : undefined,
        );
  if (codeMount === undefined) return spec;
  const tmpMounts = mounts.some(({ target }) => target === "/tmp") ? [] : [{ kind: "tmpfs", target: "/tmp" } as const];
  const container = { ...template.container, mounts: [codeMount, ...tmpMounts, ...mounts] };
  return withVariables(
    { ...spec, template: { ...template, container } },
    {
      ...(timeoutMs === undefined ? {} : { [RUNTIME_VARIABLES.timeoutMs]: String(timeoutMs) }),
      ...(project === undefined ? {} : writeVariables(context, project, hasData, node.at)),
      ...(maxBodyBytes === undefined ? {} : { [RUNTIME_VARIABLES.maxBodyBytes]: String(maxBodyBytes) }),
    },
  );
}

/**
 * Returns the variables that tell the runtime whether the working directory is writable. If the function has no data
 * volume, also reports each place where its sources write to that directory.
 */
function writeVariables(
  { reader }: Context,
  { writes, isEarlierForm }: FunctionProject,
  hasData: boolean,
  keyAt: SourceLocation,
): Readonly<Record<string, string>> {
  if (hasData) return writes.areOutsideData ? { [FILE_VARIABLES.writesAnywhere]: "1" } : {};
  for (const { at = keyAt, message } of writes.places)
    if (isEarlierForm) reader.reportWarning(at, "", message);
    else reader.reportProblem(at, "", message);
  return isEarlierForm ? {} : { [RUNTIME_VARIABLES.isReadOnly]: "1" };
}

function findBundleOf(
  { findBundle, directory, environment, serviceKey }: Context,
  node: ComposeNode,
): Bundle | undefined {
  const file = node.kind === "map" ? nodeAt(node, "file") : node;
  if (file?.kind !== "scalar" || file.text === "") return undefined;
  const hasData = nodeAt(node, "data") !== undefined;
  return findBundle?.(
    absolutePath(file.text, directory, environment["HOME"]),
    textAt(node, "start"),
    hasData,
    serviceKey,
  );
}

/** Raises the timeout of each route to the function's, unless the route has its own. */
function withRouteTimeouts({ reader }: Context, spec: ServiceSpec, extension: MapNode, path: string): ServiceSpec {
  const timeoutMs = Number(spec.template.container.env[RUNTIME_VARIABLES.timeoutMs] ?? 0);
  const routes = nodeAt(extension, "ingress");
  if (spec.ingress === undefined || routes?.kind !== "list") return spec;
  const ingress = spec.ingress.map((route) => {
    if (route.port !== FUNCTION_PORT || route.protocol === "tcp") return route;
    // The specification omits a timeout of 60s, so only the file tells whether the route has one.
    const ownTimeout = routes.items
      .filter(
        (item) => textAt(item, "host")?.toLowerCase() === route.host && (textAt(item, "path") ?? "/") === route.path,
      )
      .map((item) => nodeAt(item, "timeout"))[0];
    if (ownTimeout !== undefined && (route.responseTimeoutMs ?? DEFAULT_RESPONSE_TIMEOUT_MS) < timeoutMs)
      reader.reportWarning(
        ownTimeout.at,
        `${path}.x-davit.ingress`,
        `the route's timeout is shorter than the function's, so ${route.host} ends requests earlier: remove it`,
      );
    const hasOwnTimeout = ownTimeout !== undefined || route.responseTimeoutMs !== undefined;
    if (hasOwnTimeout || timeoutMs < DEFAULT_RESPONSE_TIMEOUT_MS) return route;
    return { ...route, responseTimeoutMs: timeoutMs + ROUTE_TIMEOUT_MARGIN_MS };
  });
  return { ...spec, ingress };
}

function textAt(root: ComposeNode, path: string): string | undefined {
  const node = nodeAt(root, path);
  return node?.kind === "scalar" ? node.text : undefined;
}

/**
 * Stores the bundled code and returns its mount. If `code` is given, it is stored instead of the bundle's own files.
 */
function bundleMount(
  context: Context,
  file: string,
  node: ComposeNode,
  path: string,
  code: Bundle["files"] | undefined,
): FolderMount | undefined {
  const { reader, configs } = context;
  const { at } = node;
  const bundle = findBundleOf(context, node);
  if (bundle === undefined) return reader.reportProblem(at, path, `'${file}' was not bundled`);
  for (const diagnostic of bundle.warnings)
    reader.reportWarning(diagnostic.at ?? at, diagnostic.at === undefined ? path : "", diagnostic.message);
  for (const diagnostic of bundle.problems)
    reader.reportProblem(diagnostic.at ?? at, diagnostic.at === undefined ? path : "", diagnostic.message);
  const name = posix.basename(file);
  const files = [...(code ?? bundle.files)].map(
    ([fileName, bytes]) =>
      ({ kind: "file", path: fileName, data: Buffer.from(bytes).toString("base64"), mode: 0o444 }) as const,
  );
  const parts = configs.storeFolder(at, path, name, [{ kind: "directory", path: FOLDER_ROOT, mode: 0o755 }, ...files]);
  return parts === undefined ? undefined : { kind: "folder", name, target: BUNDLE_FOLDER, parts };
}

function withVariables(spec: ServiceSpec, variables: Readonly<Record<string, string>>): ServiceSpec {
  const { template } = spec;
  const container = { ...template.container, env: { ...template.container.env, ...variables } };
  return { ...spec, template: { ...template, container } };
}

/**
 * Builds the job for scheduled runs. The job has the function's code, variables, mounts and networks, but no ports,
 * aliases or replica settings. A failed run is not retried.
 */
function scheduledJob(context: Context, spec: ServiceSpec, keys: JobKeys, path: string): ServiceSpec {
  const { name, labels, links, template } = spec;
  const { constraints, platforms } = template.placement;
  const job = readJob(context, keys, path);
  return {
    name: `${name}${SCHEDULED_SUFFIX}`,
    stack: context.stack,
    labels,
    mode: readJobMode(context.reader, keys, undefined, path),
    job: get(keys.job, "timeout") === undefined ? { ...job, timeoutMs: RUN_TIMEOUT_MS } : job,
    ...(links === undefined ? {} : { links }),
    template: {
      ...template,
      ports: [],
      networks: template.networks.map(({ network }) => ({ network, aliases: [] })),
      placement: { constraints, platforms, spreadOver: [], maxPerNode: 0 },
      health: { ...template.health, probe: { kind: "none" } },
      restart: { ...DEFAULT_JOB_RESTART_POLICY, condition: "none" },
    },
    update: DEFAULT_UPDATE_POLICY,
    rollback: DEFAULT_UPDATE_POLICY,
  };
}

/**
 * Extends a service's network policy (`reach.policy`), which lists the callers that may connect to the service. If a
 * function with a schedule is on the list, the function's scheduled job is added too.
 */
function allowScheduledJobs(spec: ServiceSpec, scheduledFunctionNames: ReadonlySet<string>): ServiceSpec {
  const policy = spec.reach?.policy?.flatMap((caller) =>
    scheduledFunctionNames.has(caller.from)
      ? [caller, { ...caller, from: `${caller.from}${SCHEDULED_SUFFIX}` }]
      : caller,
  );
  return policy === undefined ? spec : { ...spec, reach: { ...spec.reach, policy } };
}
