// Finds the stack and the services that a command such as `davit logs web` refers to. As in Docker Compose, the Compose
// file in the current directory or a parent selects the stack, and services go by their short names (`web` for
// `shop_web`). "Project" is Docker Compose's word for a stack.

import type { ServiceView } from "#contract/services/services.ts";
import { closestMatch } from "#core/base/closest-match.ts";
import { DavitError } from "#core/base/errors.ts";
import { nameInStack } from "#core/model/services/stack-name.ts";
import type { CliContext } from "../../base/context.ts";
import { stringFlag } from "../../base/flags.ts";
import { createCompleter, variadicRefArgument } from "../../base/refs.ts";
import { COMPOSE_FLAGS, type ComposeFlags, findStackName } from "../load/compose-files.ts";

/** The flags that select the stack. */
export const PROJECT_FLAGS = {
  projectName: stringFlag("STACK", "the stack (default: that of the Compose file in this directory or a parent)"),
  file: { ...COMPOSE_FLAGS.file, brief: "Compose file that names the stack" },
  envFile: { ...COMPOSE_FLAGS.envFile, hidden: true },
  projectDirectory: { ...COMPOSE_FLAGS.projectDirectory, hidden: true },
} as const;
export const PROJECT_ALIASES = { p: "projectName", f: "file" } as const;
export type ProjectFlags = Pick<ComposeFlags, "file" | "envFile" | "projectDirectory"> & {
  readonly projectName?: string;
};

/**
 * Shell completion for service names. It offers the short names of the services in this folder's stack. Without a
 * stack, it offers the full names of all services.
 */
export const completeProjectServiceNames = createCompleter(async (client, context) => {
  const stack = await findProject(context, {});
  const services = await client("GET /v1/services", stack === undefined ? {} : { stack });
  return services.map((service) => (stack === undefined ? service.name : nameInStack(service)));
});

export const OPTIONAL_SERVICES_ARGUMENT = {
  ...variadicRefArgument(
    "SERVICE",
    "names as in the Compose file, or full names (default: all services of the stack)",
    completeProjectServiceNames,
  ),
  minimum: 0,
} as const;

/** Returns the stack's name, or undefined if neither a flag, a variable nor a Compose file names one. */
export async function findProject(context: CliContext, flags: ProjectFlags): Promise<string | undefined> {
  return await findStackName(context, toComposeFlags(flags));
}

export function toComposeFlags({ projectName, ...flags }: ProjectFlags): ComposeFlags {
  return { ...flags, ...(projectName !== undefined && { name: projectName }) };
}

/** Like `findProject`, but throws `invalid_input` if nothing names a stack. */
export async function requireProject(context: CliContext, flags: ProjectFlags): Promise<string> {
  const stack = await findProject(context, flags);
  if (stack !== undefined) return stack;
  throw new DavitError("invalid_input", "there is no Compose file in this directory or its parents", {
    hint: "change to the project's directory, or name the stack with --project-name; `davit stack ls` lists the stacks",
  });
}

/** Returns the named services, or all services of the stack if `names` is empty. Throws `not_found`. */
export async function findServices(
  context: CliContext,
  flags: ProjectFlags,
  names: readonly string[],
): Promise<readonly ServiceView[]> {
  const stack = await (names.length === 0 ? requireProject(context, flags) : findProject(context, flags));
  const client = await context.client();
  const allServices = await client("GET /v1/services");
  const stackServices = allServices.filter((service) => stack !== undefined && service.stack === stack);
  if (names.length === 0) {
    if (stackServices.length === 0) throw notDeployedError(stack ?? "");
    return stackServices;
  }
  const candidates = flags.projectName === undefined ? allServices : stackServices;
  const services = names.map((name) => {
    const found =
      stackServices.find((service) => nameInStack(service) === name) ??
      candidates.find((service) => service.name === name);
    if (found === undefined) throw unknownServiceError(name, stack, stackServices);
    return found;
  });
  return [...new Set(services)];
}

export async function findService(context: CliContext, flags: ProjectFlags, name: string): Promise<ServiceView> {
  const [service] = await findServices(context, flags, [name]);
  if (service === undefined) throw unknownServiceError(name, undefined, []);
  return service;
}

function notDeployedError(stack: string): DavitError {
  return new DavitError("not_found", `stack ${stack} is not deployed`, {
    hint: "`davit deploy` deploys it. If it has another name, use --project-name. A confined token sees only its own stacks, which `davit stack ls` lists",
  });
}

function unknownServiceError(
  name: string,
  stack: string | undefined,
  stackServices: readonly ServiceView[],
): DavitError {
  if (stack === undefined)
    return new DavitError("not_found", `there is no service '${name}'`, {
      hint: "short names work in the project's directory, or with --project-name; `davit service ls` lists the full names",
    });
  if (stackServices.length === 0) return notDeployedError(stack);
  const [, serviceName, slotOrNode] = /^([^.]+)\.(.+)$/.exec(name) ?? [];
  const owner = stackServices.find((service) => [service.name, nameInStack(service)].includes(serviceName ?? ""));
  if (owner !== undefined)
    return new DavitError("not_found", `'${name}' names a task, but this command takes a service`, {
      hint: `for one task, use \`davit service exec ${owner.name}.${slotOrNode} COMMAND\`, or \`davit service logs ${owner.name}.${slotOrNode}\``,
    });
  const names = stackServices.map(nameInStack);
  const closest = closestMatch(name, names);
  return new DavitError(
    "not_found",
    `stack ${stack} has no service '${name}'${closest === undefined ? "" : `; did you mean ${closest}?`}`,
    { hint: `its services are ${names.join(", ")}. A new service must be deployed first, with \`davit deploy\`` },
  );
}
