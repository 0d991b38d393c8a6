// Carries a deployed function's settings over to an update without flags. The settings come from the deployed
// specification, so changes by `davit service` last too. Pure.

import { relative, resolve } from "node:path";
import { z } from "@hono/zod-openapi";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { deepEqual } from "#core/base/canonical.ts";
import {
  FILE_VARIABLES,
  FILES_FOLDER,
  functionHas,
  PREVIOUS_FILES_FOLDER,
} from "#core/model/functions/function-files.ts";
import { RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { folderContains } from "#function-build/files-rules.ts";
import type { FunctionFlags } from "./flags.ts";

/** `job` is that of the schedule, and `backup` that of the data. */
export type DeployedFunction = {
  readonly service: ServiceSpec;
  readonly job: ServiceSpec | undefined;
  readonly backup: VolumeView["backup"];
};

/** This label of the service has what the specification does not tell. A change of it replaces no task. */
const NOTES_LABEL = "davit-function";
const notesSchema = z.object({
  /** The flags of these names. Paths are relative to the project. */
  files: z.array(z.string()).optional(),
  assets: z.string().optional(),
  fallback: z.string().optional(),
  /** The files that --env-file has ever named. They are recorded only so that no update sends them. */
  envFiles: z.array(z.string()).optional(),
  /** What has come from a Wrangler file, and so follows its edits. */
  wrangler: z.object({ variables: z.array(z.string()), schedule: z.boolean() }).optional(),
});
type Notes = z.infer<typeof notesSchema>;

export const RUNTIME_PREFIX = "DAVIT_FUNCTION_";

/** Returns undefined for a function that was deployed without notes. */
export function readNotes({ labels }: ServiceSpec): Notes | undefined {
  try {
    return notesSchema.parse(JSON.parse(labels[NOTES_LABEL] ?? ""));
  } catch {
    return undefined;
  }
}

type NotesInput = {
  readonly flags: FunctionFlags;
  readonly cwd: string;
  readonly root: string;
  readonly secretFiles: readonly string[];
  readonly wranglerVariables: Readonly<Record<string, unknown>> | undefined;
};

/** An unchanged function of an earlier release gets no notes unless it needs them, so that it stays unchanged. */
export function withNotes(spec: ServiceSpec, deployed: ServiceSpec | undefined, input: NotesInput): ServiceSpec {
  const { flags, cwd, root, wranglerVariables } = input;
  const { env, mounts } = spec.template.container;
  const inProject = (path: string): string => `./${relative(root, resolve(cwd, path))}`;
  const variables = Object.entries(wranglerVariables ?? {})
    .filter(([name, value]) => env[name] === value || env[name] === JSON.stringify(value))
    .map(([name]) => name);
  const files = (flags.files ?? []).filter((path) => path !== "auto");
  const envFiles = [...input.secretFiles, ...(flags.envFile ?? [])]
    .filter((path) => folderContains(root, resolve(cwd, path)))
    .map(inProject);
  const notes = JSON.stringify({
    files: files.length === 0 ? undefined : files.map((path) => (path === "none" ? path : inProject(path))),
    assets: flags.assets === undefined ? undefined : inProject(flags.assets),
    fallback: flags.fallback,
    envFiles: envFiles.length === 0 ? undefined : [...new Set(envFiles)],
    wrangler: wranglerVariables && { variables, schedule: flags.schedule === undefined },
  } satisfies Notes);
  const isEarlier = deployed !== undefined && readNotes(deployed) === undefined;
  if (isEarlier && notes === "{}" && deepEqual(deployed.template.container.mounts, mounts)) return spec;
  return { ...spec, labels: { ...spec.labels, [NOTES_LABEL]: notes } };
}

/** Returns the flags that affect how the project is loaded, or what its stack has beside the service. */
export function flagsOf({ service, job, backup }: DeployedFunction, root: string): FunctionFlags {
  const { container, networks } = service.template;
  const { env, secretEnv = [] } = container;
  const { files, assets, fallback, wrangler }: Notes = readNotes(service) ?? {
    assets: env[FILE_VARIABLES.assets] === "." ? undefined : env[FILE_VARIABLES.assets],
    fallback: env[FILE_VARIABLES.fallback],
  };
  const schedule = wrangler?.schedule === true ? undefined : job?.job?.schedule;
  const joined = networks.map(({ network }) => network).filter((name) => name !== `${service.stack}_default`);
  const limits: readonly string[] = [RUNTIME_VARIABLES.timeoutMs, RUNTIME_VARIABLES.maxBodyBytes];
  return {
    env: Object.entries(env)
      .filter(
        ([name]) => limits.includes(name) || !(name.startsWith(RUNTIME_PREFIX) || wrangler?.variables.includes(name)),
      )
      .map(([name, value]) => `${name}=${value}`),
    secret: secretEnv.map(({ variable, secret }) => `${variable}=${secret}`),
    ...(joined.length > 0 && { network: joined }),
    ...(schedule && { schedule: schedule.cron, timezone: schedule.timezone }),
    ...(files && { files: files.map((path) => (path === "none" ? path : resolve(root, path))) }),
    ...(assets !== undefined && { assets: resolve(root, assets) }),
    ...(fallback !== undefined && { fallback }),
    ...(functionHas(container, "data") && { data: true }),
    ...(backup?.cron !== undefined && { backup: backup.repository ?? "", backupSchedule: backup.cron }),
  };
}

/** Returns the deployed service with the code, files, variables and schedule of `loaded`. */
export function withNewCode(deployed: ServiceSpec, loaded: ServiceSpec): ServiceSpec {
  const { template } = deployed;
  const { env, secretEnv, mounts } = loaded.template.container;
  const addedMounts = template.container.mounts.filter(
    ({ target }) =>
      target !== PREVIOUS_FILES_FOLDER &&
      !`${target}/`.startsWith(`${FILES_FOLDER}/`) &&
      !mounts.some((mount) => mount.target === target),
  );
  return {
    ...deployed,
    ...(loaded.job && { job: loaded.job }),
    template: {
      ...template,
      placement: { ...template.placement, platforms: loaded.template.placement.platforms },
      container: { ...template.container, env, ...(secretEnv && { secretEnv }), mounts: [...mounts, ...addedMounts] },
    },
  };
}
