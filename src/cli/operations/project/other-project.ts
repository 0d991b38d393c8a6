// Stops a command that takes its stack's name from a folder, if that stack may belong to another project.

import { basename, dirname } from "node:path";
import type { DavitClient } from "#client/types.ts";
import type { StackProject } from "#contract/services/service-spec.ts";
import type { RecordedProjectView } from "#contract/services/stacks.ts";
import { dangersError } from "#core/base/dangers.ts";
import { type Danger, ignoreNotFound } from "#core/base/errors.ts";
import {
  type DeployedStack,
  findProjectDifference,
  type LocalProject,
  type ProjectDifference,
  projectNameOf,
  relationOf,
  type StackOutline,
} from "#core/facts/stacks/stack-projects.ts";
import { functionStackName } from "#core/model/functions/function.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { Consent } from "../../base/consent.ts";
import type { CliContext } from "../../base/context.ts";
import { sanitize, toSingleLine } from "../../base/sanitize.ts";
import { findStackOfFolder } from "../load/compose-files.ts";
import { loadAllProfiles } from "./file-differences.ts";
import { type ProjectFlags, toComposeFlags } from "./project.ts";

type Deployment = LocalProject & {
  readonly stack: StackSpec;
  /** The full names of the file's services, including those of inactive profiles. */
  readonly serviceNames?: readonly string[];
  readonly functionName?: string;
  /** Whether the deployment removes nothing, because it names services. */
  readonly isPartial?: boolean;
};

type GuardFlags = ProjectFlags & { readonly dryRun?: boolean; readonly yes?: boolean; readonly volumes?: boolean };

/** Leaves room for a number in the 24 characters of a function's name. */
const MAX_SUGGESTED_CHARS = 20;

export async function findProjectDangers(
  context: CliContext,
  deployment: Deployment,
  flags: { readonly build?: boolean; readonly removeOrphans?: boolean },
): Promise<readonly Danger[]> {
  const { stack, serviceNames, functionName } = deployment;
  const client = await context.client();
  const deployed = await readDeployedStack(client, stack.name);
  const outline = { ...outlineOf(stack), ...(serviceNames && { services: serviceNames }) };
  const onlyAdds = deployment.isPartial === true && !deployed.services.some((name) => outline.services.includes(name));
  const difference = findProjectDifference(deployed, deployment, onlyAdds ? undefined : outline);
  if (difference === undefined) return [];
  if (flags.removeOrphans === true && (difference === "services" || difference === "rewritten")) return [];
  if (difference === "folder" && flags.build !== true && (await changesNothing(client, stack))) return [];
  const name = await suggestName(client, deployment);
  const inFile = functionName === undefined ? `, or write 'name: ${name}' in the Compose file` : "";
  const toReplace =
    difference === "rewritten" ? "" : `. To replace what is there, add --name ${functionName ?? stack.name} once`;
  const hint = `to deploy this project beside it, add --name ${name}${inFile}${toReplace}`;
  const taken = [...deployed.services, ...deployed.routes, ...(deployed.hasData ? ["the stack's data"] : [])];
  const message = `stack ${stack.name} ${describe(difference, deployed)}. This project would take over ${taken.join(", ")}`;
  return [{ kind: isLikelyEdit(difference) ? "stack_replaced" : "other_project", subject: stack.name, message, hint }];
}

/** For the commands besides `deploy` that can harm this folder's stack. `names` are the services on the command line. */
export async function requireOwnStack(
  context: CliContext,
  flags: GuardFlags,
  names: readonly string[] = [],
): Promise<void> {
  await new Consent(context, flags).require(await findFolderDangers(context, flags, names));
}

/** Like `requireOwnStack`, but never asks, because the arguments of a command are resolved in parallel. */
export async function checkShortName(context: CliContext, serviceKey: string): Promise<void> {
  const dangers = await findFolderDangers(context, {}, [serviceKey]);
  if (dangers.length > 0) throw dangersError(dangers, undefined);
}

export async function findFolderDangers(
  context: CliContext,
  flags: GuardFlags,
  names: readonly string[],
  isRemoval = false,
): Promise<readonly Danger[]> {
  const folder = await findStackOfFolder(context, toComposeFlags(flags));
  if (folder === undefined || (!folder.isNamedAfterFolder && flags.volumes !== true)) return [];
  const { name: stack, serviceKeys } = folder;
  const deployed = await readDeployedStack(await context.client(), stack);
  const shortNames = names.filter(
    (name) => serviceKeys.includes(name) || deployed.services.includes(`${stack}_${name}`),
  );
  if (names.length > 0 && shortNames.length === 0) return [];
  const relation = deployed.project && relationOf(deployed.project, folder.project);
  // These commands often run with other variables or files than the deployment. So a difference in the file alone stops
  // only a removal.
  if (!isRemoval && relation !== "other" && relation !== "elsewhere") return [];
  const spec = await loadAllProfiles(context, flags);
  const difference = findProjectDifference(deployed, folder, spec && outlineOf(spec));
  if (difference === undefined || (isLikelyEdit(difference) && !(flags.volumes === true && deployed.hasData)))
    return [];
  const remedy =
    difference === "rewritten" ? `run \`davit stack rm --volumes ${stack}\`` : howToName(stack, shortNames);
  const message = `stack ${stack} ${describe(difference, deployed)}`;
  return [{ kind: "other_project", subject: stack, message, hint: `if you mean that stack, ${remedy}` }];
}

/** The file itself may have changed so much. */
function isLikelyEdit(difference: ProjectDifference): boolean {
  return difference === "rewritten" || difference === "domain";
}

/** Prefers full names: some commands lack --project-name, and `exec` passes a flag at the end to the container. */
function howToName(stack: string, shortNames: readonly string[]): string {
  if (shortNames.length === 0) return `add --project-name ${stack}`;
  return `write ${shortNames.map((name) => `${stack}_${name}`).join(" ")} instead of ${shortNames.join(" ")}`;
}

async function readDeployedStack(client: DavitClient, stack: string): Promise<DeployedStack> {
  const [project, services, routes, volumes] = await Promise.all([
    findRecordedProject(client, stack),
    client("GET /v1/services", { stack }),
    client("GET /v1/ingress"),
    client("GET /v1/volumes"),
  ]);
  const names = services.map(({ name }) => name);
  return {
    project,
    services: names,
    routes: routes.filter(({ service }) => names.includes(service)).map(({ host, path }) => `${host}${path}`),
    ports: services.flatMap(({ ports }) => ports.map(({ published }) => published.from)),
    images: services.map(({ image }) => image),
    hasData: volumes.some((volume) => volume.stack === stack && !volume.external),
  };
}

export async function findRecordedProject(client: DavitClient, name: string): Promise<RecordedProjectView | undefined> {
  return await client("GET /v1/stacks/{name}/project", { name }).catch(ignoreNotFound);
}

function outlineOf({ services }: StackSpec): StackOutline {
  return {
    services: services.map(({ name }) => name),
    routes: services.flatMap(({ ingress = [] }) => ingress.map(({ host, path }) => `${host}${path}`)),
    ports: services.flatMap(({ template }) => template.ports.map(({ published }) => published.from)),
    images: services.map(({ template }) => template.container.image),
  };
}

/** A folder that would deploy exactly what runs is a copy of the project. */
async function changesNothing(client: DavitClient, body: StackSpec): Promise<boolean> {
  const plan = await client("PUT /v1/stacks/{name}", { name: body.name, body, dryRun: true }).catch(() => undefined);
  return plan?.steps.every(({ kind }) => kind === "unchanged") === true;
}

/** The name must be free, because a deployment with --name takes over an existing stack. */
async function suggestName(client: DavitClient, { stack, project, functionName }: Deployment): Promise<string> {
  const records = [...(await client("GET /v1/services")), ...(await client("GET /v1/volumes"))];
  const stackOf = (name: string): string => (functionName === undefined ? name : functionStackName(name));
  const base =
    [projectNameOf(project), basename(dirname(project.folder))]
      .map((name) =>
        name
          .toLowerCase()
          .replaceAll(/[^a-z0-9]+/g, "-")
          .slice(0, MAX_SUGGESTED_CHARS)
          .replaceAll(/^(?:x?-)+|-$/g, ""),
      )
      .find((name) => name !== "" && stackOf(name) !== stack.name) ?? "project";
  for (let number = 1; ; number++) {
    const name = number === 1 ? base : `${base}-${number}`;
    if (!records.some((record) => record.stack === stackOf(name))) return name;
    // The user has followed this advice before, and has now forgotten the flag.
    const recorded = await findRecordedProject(client, stackOf(name));
    if (recorded !== undefined && relationOf(recorded, project) === "same") return name;
  }
}

function describe(difference: ProjectDifference, { project, services, routes, ports }: DeployedStack): string {
  const origin = project === undefined ? "" : `was deployed from ${toSingleLine(sanitize(describeProject(project)))}`;
  const andOrigin = origin && `, and ${origin}`;
  switch (difference) {
    case "repository":
      return `belongs to another project: it ${origin}`;
    case "folder":
      return `may belong to another project: it ${origin}`;
    case "domain":
    case "addresses":
      return `may belong to another project: it serves ${[...routes, ...ports.map((port) => `port ${port}`)].join(", ")}${andOrigin}`;
    case "services":
      return `may belong to another project: it runs ${services.join(", ")}${andOrigin}`;
    case "rewritten":
      return "may belong to another project: it has no service in common with this file";
  }
}

function describeProject({ git, folder, machine }: StackProject): string {
  return git?.remotes[0] === undefined
    ? `${folder} on ${machine}`
    : `${git.path && `the folder ${git.path} of `}the Git repository ${git.remotes[0]}`;
}
