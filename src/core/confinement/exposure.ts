// Defines exposures, and the errors that refuse them. An exposure is something that a confined token has written,
// together with something outside its stack that it reaches without a grant. Pure.

import type { SuppliedSpecs } from "../commands/base/command.ts";
import type { ValidationError } from "../commands/checks/validation-error.ts";
import type { NamedKind } from "../grants/owners.ts";
import { grantOf, renderGrants } from "../model/access/grants.ts";
import type { Change } from "../model/records.ts";
import type { State } from "../model/world.ts";
import type { TokenContent } from "./token-content.ts";

/** What a command is about to commit. */
export type Commit = {
  readonly before: State;
  readonly after: State;
  readonly changes: readonly Change[];
  readonly supplied: SuppliedSpecs;
  /** The stacks that a confined token can change. */
  readonly stacks: readonly string[];
};

export type NamedObject = { readonly kind: NamedKind; readonly name: string };

type ServiceExposure = {
  readonly stack: string | undefined;
  readonly service: string;
  readonly grants: readonly string[];
} & (
  | { readonly cause: "setting"; readonly setting: string; readonly content: TokenContent }
  | { readonly cause: "secret_value" }
);
export type NameExposure = NamedObject & { readonly stack: string } & (
    | { readonly cause: "captured_name"; readonly user: string; readonly isGrantable: boolean }
    | { readonly cause: "joined_object" }
    | { readonly cause: "left_data"; readonly canBeExternal: boolean }
    | { readonly cause: "disputed_name"; readonly services: readonly string[]; readonly isUnclaimed: boolean }
  );
export type Exposure = ServiceExposure | NameExposure;

/** `action` completes "cannot …". A confined caller must not learn which stack is in the way. */
export function refusalOf(
  exposure: Exposure,
  isConfined: boolean,
): { readonly action?: string; readonly error: ValidationError } {
  const texts = isConfined
    ? { message: "that name is in use outside the stack", hint: "choose another name, or ask an admin" }
    : textsOf(exposure);
  if ("name" in exposure)
    return { error: { code: "conflict", where: `the ${exposure.kind} ${exposure.name}`, ...texts } };
  const { cause, stack, service } = exposure;
  return cause === "setting"
    ? { action: `change ${stack ?? service}`, error: { code: "invalid_input", where: service, ...texts } }
    : { action: "hand out the new value", error: { code: "conflict", where: `service ${service}`, ...texts } };
}

function textsOf(one: Exposure): { readonly message: string; readonly hint: string } {
  const { stack = "" } = one;
  const grant = `\`davit grant add ${stack} ${renderGrants("name" in one ? [grantOf(one.kind, one.name)] : one.grants)}\``;
  switch (one.cause) {
    case "setting":
      return {
        message: `${one.setting}, and ${one.content.cause}`,
        hint: `${one.content.remedy}${stack && `. Or put the service into another stack, or let the token have the setting: ${grant}`}`,
      };
    case "secret_value":
      return {
        message: `a confined token may have deployed it, and ${stack} lacks the grant ${one.grants.join(", ")}`,
        hint: `first remove the service with \`davit service rm ${one.service}\`, or deploy it without the secret. Or let the token have the secret: ${grant}`,
      };
    case "captured_name":
      return {
        message: `${one.user} refers to that name, so the confined stack ${stack} would get this ${one.kind} without a grant`,
        hint: `choose another name, or deploy ${stack} without that reference and wait until its old tasks have stopped${one.isGrantable ? `. To share it: ${grant}` : ""}`,
      };
    case "joined_object":
      return {
        message: `it belongs to the confined stack ${stack}, which has no grant for that name`,
        hint: `choose another name, or remove that ${one.kind} and the services of ${stack} that use it. To share it: ${grant}`,
      };
    case "left_data":
      return {
        message: `a removed volume of the confined stack ${stack} has left its data on a node under that name`,
        hint: `choose another name${one.canBeExternal ? ". If you trust that data and want it, write 'external: true'" : ""}`,
      };
    case "disputed_name":
      return {
        message: `the confined stack ${stack} uses it in ${one.services.join(", ")}, but does not own it and has no grant for it`,
        hint: `run \`davit service rm ${one.services.join(" ")}\`, and wait until the tasks have stopped. ${one.isUnclaimed ? `If the data belongs to ${stack}, deploy ${stack} instead. ` : ""}To share it: ${grant}`,
      };
  }
}
