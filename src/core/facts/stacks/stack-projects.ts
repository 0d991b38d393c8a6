// Decides whether a deployed stack belongs to another project than a local folder. Two projects whose folders have the
// same name, such as `docker` or `dist`, get the same stack name. The stack's recorded project decides where it can.
// Otherwise the services and addresses are compared. The CLI makes this comparison, because only it knows where the
// name came from, and it must ask before it builds images under that name. Pure.

import type { StackProject } from "#contract/services/service-spec.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";

/** `routes` are host names with their paths. `ports` are published ports. */
export type StackOutline = {
  readonly services: readonly string[];
  readonly routes: readonly string[];
  readonly ports: readonly number[];
  readonly images: readonly string[];
};

/** Earlier releases, the dashboard and Docker's API record no project. */
export type DeployedStack = StackOutline & { readonly project: StackProject | undefined; readonly hasData: boolean };

export type LocalProject = {
  readonly project: StackProject;
  /** False if a flag, a variable or the Compose file names the stack. The stack then counts as this project's. */
  readonly isNamedAfterFolder: boolean;
};

export type ProjectDifference =
  /** Another Git repository, or another folder of the same one. */
  | "repository"
  /** Another folder, and nothing shows that it is a copy. */
  | "folder"
  | "addresses"
  /** No project is recorded, and only the host names differ. That is most likely an edit. */
  | "domain"
  | "services"
  /** The project is the same, but its file has none of the stack's services. */
  | "rewritten";

/** Names of folders that many projects have. */
const COMMON_FOLDER =
  /^[._]?(?:docker|(?:docker-)?compose|containers?|devcontainer|deploy(?:ments?)?|infra(?:structure)?|(?:dev)?ops|releases|stack|config|prod(?:uction)?|staging|dev|dist|build|out(?:put)?|public|static|html|www|(?:web)?site|docs|src|app|web|api|server|client|browser|backend|frontend|functions|worker)$/i;

/** Names that scripts give to the folder of one release or build: a number, a version, a time or a commit. */
const RELEASE_FOLDER = /^(?:v?\d[\d._:tz-]*|[\da-f]{7,40})$/i;

/** Returns undefined if the stack is this project's, or has nothing to lose. Without `outline`, only the record counts. */
export function findProjectDifference(
  deployed: DeployedStack,
  { project, isNamedAfterFolder }: LocalProject,
  outline?: StackOutline,
): ProjectDifference | undefined {
  if (deployed.services.length === 0 && !deployed.hasData) return undefined;
  const { project: recorded } = deployed;
  const relation = !isNamedAfterFolder ? "same" : recorded === undefined ? "unknown" : relationOf(recorded, project);
  if (relation === "same" || (outline !== undefined && isCopy(deployed, outline)))
    return outline !== undefined && isRewritten(deployed, outline) ? "rewritten" : undefined;
  if (relation === "other") return "repository";
  const isElsewhere = recorded !== undefined && relation === "elsewhere";
  if (isElsewhere && (projectNameOf(recorded) !== projectNameOf(project) || deployed.services.length === 0))
    return "folder";
  return outline && compareOutlines(deployed, outline, isElsewhere);
}

/** Two projects cannot serve one route. Names such as `web` and ports such as 80 are common, so the images count too. */
function isCopy(deployed: StackOutline, local: StackOutline): boolean {
  if (deployed.routes.length > 0) return overlaps(deployed.routes, local.routes);
  return deployed.ports.length > 0 && areEqualSets(deployed.ports, local.ports) && runsSamePrograms(deployed, local);
}

function runsSamePrograms(deployed: StackOutline, local: StackOutline): boolean {
  return areEqualSets(deployed.services, local.services) && areEqualSets(programsOf(deployed), programsOf(local));
}

function programsOf({ images }: StackOutline): readonly string[] {
  return images.map((image) => image.replaceAll(/^.*\/|[:@].*/g, ""));
}

/** All functions have one image, so nothing but the host name tells two sites in folders named `dist` apart. */
function isNamelessFunction({ services, images }: StackOutline): boolean {
  return (
    images.every((image) => isServerlessFunction({ image })) &&
    services.some((name) => COMMON_FOLDER.test(name.replace(/.*_/, "")))
  );
}

/** `elsewhere` may be a copy or another project. `unknown` is the same path on another machine, as in a pipeline. */
export function relationOf(recorded: StackProject, local: StackProject): "same" | "other" | "elsewhere" | "unknown" {
  const isSamePlace = recorded.machine === local.machine && placeOf(recorded) === placeOf(local);
  const haveRemotes = [recorded, local].every(({ git }) => git !== undefined && git.remotes.length > 0);
  if (haveRemotes ? isSameRepositoryFolder(recorded, local) : isSamePlace) return "same";
  // Either the repository was renamed, or a pipeline uses one folder for all repositories.
  if (isSamePlace) return "elsewhere";
  if (haveRemotes || (recorded.git && local.git && recorded.git.path !== local.git.path)) return "other";
  return placeOf(recorded) === placeOf(local) ? "unknown" : "elsewhere";
}

/** The folders `releases/101/app` and `releases/102/app` are one place. */
function placeOf({ folder }: StackProject): string {
  return folder.replaceAll(/(?<=\/releases\/)[^/]+/g, (name) => (RELEASE_FOLDER.test(name) ? "*" : name));
}

/** Ordinary edits of a file must pass. Less is allowed if the stack is known to come from elsewhere. */
function compareOutlines(
  deployed: DeployedStack,
  local: StackOutline,
  isElsewhere: boolean,
): ProjectDifference | undefined {
  if (replacesAll(deployed.routes, local.routes))
    return deployed.project === undefined && runsSamePrograms(deployed, local) && !isNamelessFunction(local)
      ? "domain"
      : "addresses";
  if (isElsewhere && (deployed.routes.length > 0 || replacesAll(deployed.ports, local.ports))) return "addresses";
  if (replacesAll(deployed.services, local.services)) return "services";
  const removesService = deployed.services.some((name) => !local.services.includes(name));
  const addsService = local.services.some((name) => !deployed.services.includes(name));
  return removesService && (isElsewhere || (addsService && deployed.hasData)) ? "services" : undefined;
}

/**
 * The first remote of one checkout must be a remote of the other. So a fork matches its upstream repository, but two
 * projects that were made from one template do not match each other.
 */
function isSameRepositoryFolder({ git: first }: StackProject, { git: second }: StackProject): boolean {
  if (first === undefined || first.path !== second?.path) return false;
  const hasOrigin = (remotes: readonly string[], [origin]: readonly string[]): boolean =>
    origin !== undefined && remotes.includes(origin);
  return hasOrigin(first.remotes, second.remotes) || hasOrigin(second.remotes, first.remotes);
}

/** Returns `shop` for /home/ann/shop/docker. */
export function projectNameOf({ folder }: StackProject): string {
  return folder.split("/").findLast((name) => !COMMON_FOLDER.test(name) && !RELEASE_FOLDER.test(name)) ?? "";
}

function overlaps<Item>(first: readonly Item[], second: readonly Item[]): boolean {
  return first.some((item) => second.includes(item));
}

function areEqualSets<Item>(first: readonly Item[], second: readonly Item[]): boolean {
  return new Set(first).symmetricDifference(new Set(second)).size === 0;
}

function replacesAll<Item>(before: readonly Item[], after: readonly Item[]): boolean {
  return before.length > 0 && after.length > 0 && !overlaps(before, after);
}

/** A file that keeps a route, or its ports or its programs, has only renamed its services. */
function isRewritten(deployed: DeployedStack, local: StackOutline): boolean {
  const keepsPorts = deployed.ports.length > 0 && areEqualSets(deployed.ports, local.ports);
  const isRenamed =
    overlaps(deployed.routes, local.routes) || keepsPorts || areEqualSets(programsOf(deployed), programsOf(local));
  return replacesAll(deployed.services, local.services) && !isRenamed;
}
