// Lets commands such as `davit service scale` and `davit job run` accept short service names. A short name is the
// name in the current folder's Compose file, without the stack's prefix.

import { findStackWithService } from "../compose-files.ts";
import type { CliContext } from "../context.ts";
import { variadicRefArgument, singleRefArgument, completeServiceNames } from "../refs.ts";

/**
 * Turns `web` into `shop_web`, and the task `web.2` into `shop_web.2`. Returns `ref` unchanged if this folder's Compose
 * file has no such service, or if a deployed service has exactly that name.
 */
export async function toFullName(context: CliContext, ref: string): Promise<string> {
  // These commands do not need the Compose file, so an error in it must not stop them.
  const findStack = (key: string) => findStackWithService(context, key).catch(() => undefined);
  const stack =
    (await findStack(ref)) ?? (ref.includes(".") ? await findStack(ref.replace(/\.[^.]*$/, "")) : undefined);
  if (stack === undefined) return ref;
  // Ignore errors here. If the coordinator is unreachable, the command's own request fails next and sets the right exit
  // code.
  const services = await context
    .client()
    .then((client) => client("GET /v1/services"))
    .catch(() => []);
  return services.some(({ name }) => name === ref) ? ref : `${stack}_${ref}`;
}

function parseServiceName(this: CliContext, text: string): Promise<string> {
  return toFullName(this, text);
}

/** The part of a positional argument that resolves short names. */
export const SERVICE_PARSER = { parse: parseServiceName } as const;

export function singleServiceArgument(placeholder: string, brief: string, completer = completeServiceNames) {
  const [parameter] = singleRefArgument(placeholder, brief, completer).parameters;
  return { kind: "tuple", parameters: [{ ...parameter, ...SERVICE_PARSER }] } as const;
}

export function variadicServiceArgument(placeholder: string, brief: string) {
  const refs = variadicRefArgument(placeholder, brief, completeServiceNames);
  return { ...refs, parameter: { ...refs.parameter, ...SERVICE_PARSER } } as const;
}
