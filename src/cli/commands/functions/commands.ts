// Defines the `davit function` commands: `deploy`, `dev`, `ls`, `logs` and `rm`. A function is a TypeScript file that
// runs as a service, so `davit service` and `davit rollout` cover everything else.

import { dirname, join, resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import {
  FUNCTION_PORT,
  functionStackName,
  isServerlessFunction,
  SCHEDULED_SUFFIX,
} from "#core/model/functions/function.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { isFolder } from "#function-build/project.ts";
import { YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { variadicRefArgument, createCompleter, singleRefArgument } from "../../base/refs.ts";
import { deployStack } from "../../operations/deploy/deploy.ts";
import { NO_BACKUP_FLAG, type NoBackupFlag } from "../../operations/deploy/update-backup.ts";
import { identifyProject } from "../../operations/load/identity.ts";
import { HISTORY_HELP, LOG_ALIASES, LOG_FLAGS, type LogFlags, readsHistory } from "../../operations/logs/flags.ts";
import { type OpenLogStream, printLogs } from "../../operations/logs/print.ts";
import { findRemovedLogTarget } from "../../operations/logs/removed.ts";
import { listFunctions, findFunction, type FunctionView, servicesOf } from "../../operations/project/find-functions.ts";
import { findProjectDangers } from "../../operations/project/other-project.ts";
import { WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { checkKeepsData } from "./files-deploy.ts";
import { FUNCTION_FLAGS, type FunctionFlags, resolveFunctionName, RUN_FLAGS } from "./flags.ts";

const FILE_ARGUMENT = singleRefArgument(
  "FILE",
  "TypeScript or JavaScript file, or the folder of its project or of a static site",
);
const functionNames = createCompleter(async (client) => (await listFunctions(client)).map(({ name }) => name));

type DeployFlags = YesFlag &
  NoBackupFlag &
  Omit<FunctionFlags, "staysBundled"> &
  WaitFlags & { readonly dryRun: boolean; readonly json: boolean };

const deploy = buildCommand<DeployFlags, [string], CliContext>({
  docs: {
    brief: "deploy or update a function from a source file",
    fullDescription:
      "Bundles the file with its npm packages and runs it as a service. An update without flags keeps the function's settings. Flags replace all of them. Here --host is the function's host name. To choose the coordinator, set DAVIT_HOST or write davit --host ADDRESS function deploy.",
  },
  parameters: {
    positional: FILE_ARGUMENT,
    aliases: { e: "env", y: "yes" },
    flags: {
      ...FUNCTION_FLAGS,
      ...WAIT_FLAGS,
      noBackup: NO_BACKUP_FLAG,
      yes: YES_FLAG,
      dryRun: booleanFlag("show the plan, change nothing"),
      json: JSON_FLAG,
    },
  },
  async func(flags, file) {
    const path = resolve(this.cwd, file);
    // A function that is given as a folder is named after the folder, as if the user had given the folder's index file.
    const sourcePath = isFolder(path) ? join(path, "index.ts") : path;
    const name = resolveFunctionName(sourcePath, flags.name);
    const { projectRootOf } = await import("#function-build/files.ts");
    const { loadUpdate, lossDangers } = await import("./update.ts");
    const root = isFolder(path) ? path : projectRootOf(path);
    const project = identifyProject(root);
    const update = await loadUpdate(this, { name, path, flags, root, project });
    const { loaded, keepsSettings, hint } = update;
    await checkSafeToDeploy(this, name, keepsSettings ? undefined : flags, loaded.stack, hint);
    const deployment = {
      stack: loaded.stack,
      project,
      functionName: name,
      isNamedAfterFolder: flags.name === undefined,
    };
    const dangers = [...(await findProjectDangers(this, deployment, {})), ...lossDangers(name, update)];
    if (!keepsSettings) await checkKeepsData(this, { name, path, flags }, hint);
    await deployStack(this, { ...loaded, directory: dirname(sourcePath), project, dangers }, flags);
    if (!flags.dryRun && !flags.json && !this.process.exitCode) await printAddresses(this, name, flags);
  },
});

/**
 * Rejects a deployment that would remove other services, or that would make the function unreachable because flags such
 * as --host were forgotten. `flags` is undefined if the function keeps its settings.
 */
async function checkSafeToDeploy(
  context: CliContext,
  name: string,
  flags: FunctionFlags | undefined,
  spec: StackSpec,
  hint: string | undefined,
): Promise<void> {
  const client = await context.client();
  const stack = functionStackName(name);
  const serviceName = `${stack}_${name}`;
  const services = await client("GET /v1/services", { stack });
  const unrelatedService = services.find(
    (service) =>
      !isServerlessFunction(service) || ![serviceName, `${serviceName}${SCHEDULED_SUFFIX}`].includes(service.name),
  );
  if (unrelatedService !== undefined)
    throw new DavitError(
      "conflict",
      `cannot deploy ${name}: that would replace the stack ${stack}, which contains the service ${unrelatedService.name}`,
      {
        hint: "choose another name with --name",
      },
    );
  if (flags === undefined || (flags.host ?? flags.publish ?? flags.network ?? flags.schedule) !== undefined) return;
  const hasSchedule = spec.services.some(({ job }) => job !== undefined);
  // The schedule may come from a Wrangler file (the configuration of a Cloudflare Worker). It is enough only if the
  // deployed function has no address, because otherwise the user has probably forgotten --host or --publish.
  const deployed = services.find((service) => service.name === serviceName);
  if (hasSchedule && !(await hasAddress(client, deployed))) return;
  throw new DavitError("invalid_input", `cannot deploy ${name}: nothing could call it`, {
    hint: hint ?? `add --host ${name}.example.org, --publish, --network or --schedule`,
  });
}

async function hasAddress(client: DavitClient, service: ServiceView | undefined): Promise<boolean> {
  if (service === undefined) return false;
  const { ingress = [] } = (await client("GET /v1/services/{ref}", { ref: service.id })).spec;
  return ingress.length + service.ports.length > 0;
}

async function printAddresses(context: CliContext, name: string, { publish }: FunctionFlags): Promise<void> {
  const routes = await (await context.client())("GET /v1/ingress");
  for (const { service, host, path, certificate, trouble: certificateError } of routes) {
    if (service !== `${functionStackName(name)}_${name}`) continue;
    printResult(context, `https://${host}${path}`);
    if (certificate !== "valid")
      printInfo(
        context,
        `the certificate for ${host} is not there yet${certificateError === undefined ? "" : ` (${certificateError})`}. The host name must resolve to a node; see \`davit certificate ls\``,
      );
  }
  if (publish !== undefined) printResult(context, `HTTP on port ${publish} of every node`);
}

type DevFlags = Pick<FunctionFlags, keyof typeof RUN_FLAGS | "schedule"> & {
  readonly port: number;
  readonly scheduled: boolean;
};

const dev = buildCommand<DevFlags, [string], CliContext>({
  docs: { brief: "run a function on this machine, and reload it when its files change" },
  parameters: {
    positional: FILE_ARGUMENT,
    aliases: { e: "env" },
    flags: {
      port: {
        kind: "parsed",
        parse: parsePort,
        default: String(FUNCTION_PORT),
        placeholder: "PORT",
        brief: "port on 127.0.0.1; 0 takes a free one",
      },
      ...RUN_FLAGS,
      schedule: {
        ...FUNCTION_FLAGS.schedule,
        brief: "the cron that --scheduled passes; it replaces those of a Wrangler file",
      },
      scheduled: booleanFlag("call the function's 'scheduled' handler once, and exit"),
    },
  },
  async func(flags, file) {
    const { runFunctionLocally } = await import("./dev.ts");
    await runFunctionLocally(this, { name: "dev", path: resolve(this.cwd, file), flags }, flags.port, flags.scheduled);
  },
});

function parsePort(text: string): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new DavitError("invalid_input", `'${text}' is not a port from 0 to 65535`);
}

/** davit function ls. `asleep` means that the function is scaled down because it is idle. */
const ls = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the functions" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const functions = await listFunctions(await this.client());
    if (json) return printJson(this, functions);
    if (functions.length === 0)
      return printResult(
        this,
        "there are no functions yet; create one with `davit function deploy hello.ts --host hello.example.org`",
      );
    const rows = functions.map(({ name, service, job, urls }) => [
      name,
      (service.asleep ?? service.stackAsleep) ? "asleep" : `${service.healthy}/${service.desired}`,
      String(service.version),
      [...urls, ...service.ports.map(({ published }) => `port ${published.from}`)].join(", "),
      service.name,
      job?.name ?? "",
    ]);
    printResult(this, renderTable(["NAME", "HEALTHY", "VERSION", "ADDRESS", "SERVICE", "JOB"], rows, tableWidth(this)));
  },
});

const logs = buildCommand<LogFlags, [string], CliContext>({
  docs: {
    brief: "show the logs of a function and of its last scheduled run",
    fullDescription: `Shows the logs of a function and of its last scheduled run. ${HISTORY_HELP}`,
  },
  parameters: {
    positional: singleRefArgument("FUNCTION", "name of the function", functionNames),
    aliases: LOG_ALIASES,
    flags: LOG_FLAGS,
  },
  async func(flags, ref) {
    const streams = await logStreamsOf(await this.client(), flags, ref);
    await Promise.all(streams.map((openStream) => printLogs(this, flags, openStream)));
  },
});

/** Returns the log streams of a function and of its scheduled job. The history of both is one sorted stream. */
async function logStreamsOf(client: DavitClient, flags: LogFlags, ref: string): Promise<readonly OpenLogStream[]> {
  let functionView: FunctionView;
  try {
    functionView = findFunction(await listFunctions(client), ref);
  } catch (error) {
    const target = await findRemovedLogTarget(client, error, [{ stack: functionStackName(ref) }, { services: ref }]);
    return [async (_, query, signal) => client.logs({ ...query, ...target }, signal)];
  }
  const { job, service } = functionView;
  if (job !== undefined && readsHistory(flags))
    return [async (_, query, signal) => client.logs({ ...query, services: `${service.id},${job.id}` }, signal)];
  const runs = job === undefined ? [] : await client("GET /v1/services/{ref}/tasks", { ref: job.id, all: true });
  // Skip the scheduled job if it has never run: its message "no task has run yet" would seem to be about the function
  // itself.
  const services = runs.length > 0 || flags.follow ? servicesOf(functionView) : [service];
  return services.map(
    ({ id }) =>
      async (_, query, signal) =>
        client.serviceLogs(id, query, signal),
  );
}

const rm = buildCommand<Omit<WaitFlags, "waitMonitor">, string[], CliContext>({
  docs: { brief: "remove functions with their schedules" },
  parameters: {
    positional: variadicRefArgument("FUNCTION", "names of functions", functionNames),
    flags: { detach: WAIT_FLAGS.detach, timeout: WAIT_FLAGS.timeout },
  },
  async func(flags, ...refs) {
    const client = await this.client();
    const allFunctions = await listFunctions(client);
    const functions = [...new Set(refs.map((ref) => findFunction(allFunctions, ref)))];
    for (const functionView of functions) {
      const services = servicesOf(functionView);
      const stack = functionStackName(functionView.name);
      const isWholeStack =
        functionView.service.stack === stack &&
        (await client("GET /v1/services", { stack })).length === services.length;
      const plan = isWholeStack ? await client("DELETE /v1/stacks/{name}", { name: stack, volumes: false }) : undefined;
      for (const warning of plan?.warnings ?? []) printInfo(this, `warning: ${warning}`);
      if (!isWholeStack)
        for (const { id } of services.toReversed()) await client("DELETE /v1/services/{ref}", { ref: id });
      printResult(this, `- function ${functionView.name}: its tasks stop`);
    }
    await waitUnlessDetached(this, functions.flatMap(servicesOf), { ...flags, waitMonitor: false });
  },
});

export const FUNCTION_COMMANDS: Commands = { deploy, dev, ls, logs, rm };
