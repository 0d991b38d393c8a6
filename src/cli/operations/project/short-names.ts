// Lets commands such as `davit service scale` and `davit job run` accept short service names. A short name is the
// name in the current folder's Compose file, without the stack's prefix. If the stack belongs to another project, only
// commands that declare that they just read can use it.

import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";
import { exitCodeOf } from "../../base/exit-codes.ts";
import { variadicRefArgument, singleRefArgument, completeServiceNames } from "../../base/refs.ts";
import { findStackWithService } from "../load/compose-files.ts";
import { checkShortName } from "./other-project.ts";

/** What a command can do to the service. */
type Access = "read" | "change";

/**
 * Turns `web` into `shop_web`, and the task `web.2` into `shop_web.2`. Returns `ref` unchanged if this folder's Compose
 * file has no such service, or if a deployed service has exactly that name. Throws `conflict`.
 */
export async function toFullName(context: CliContext, access: Access, ref: string): Promise<string> {
  for (const key of new Set([ref, ref.replace(/\.[^.]*$/, "")])) {
    // These commands do not need the Compose file, so an error in it must not stop them.
    const stack = await findStackWithService(context, key).catch(() => undefined);
    if (stack === undefined) continue;
    // If the coordinator is unreachable, the next request reports that.
    const services = await context
      .client()
      .then((client) => client("GET /v1/services"))
      .catch(() => []);
    if (services.some(({ name }) => name === ref)) return ref;
    if (access === "change") await checkShortName(context, key);
    return `${stack}_${ref}`;
  }
  return ref;
}

/** Returns the part of a positional argument that resolves short names. */
export function serviceParser(access: Access) {
  return {
    async parse(this: CliContext, text: string): Promise<string> {
      try {
        return await toFullName(this, access, text);
      } catch (error) {
        // Otherwise every error of a parser gets the exit code of wrong usage.
        if (error instanceof DavitError) this.process.exitCode = exitCodeOf(error.code);
        throw error;
      }
    },
  } as const;
}

export function singleServiceArgument(
  access: Access,
  placeholder: string,
  brief: string,
  completer = completeServiceNames,
) {
  const [parameter] = singleRefArgument(placeholder, brief, completer).parameters;
  return { kind: "tuple", parameters: [{ ...parameter, ...serviceParser(access) }] } as const;
}

export function variadicServiceArgument(access: Access, placeholder: string, brief: string) {
  const refs = variadicRefArgument(placeholder, brief, completeServiceNames);
  return { ...refs, parameter: { ...refs.parameter, ...serviceParser(access) } } as const;
}
