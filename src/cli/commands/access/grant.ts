// Defines the `davit grant` commands. A grant lets confined tokens use something in a stack that is otherwise refused,
// such as a host name or a port.

import { buildCommand } from "@stricli/core";
import type { StackGrantsView } from "#contract/access/grants.ts";
import { DavitError } from "#core/base/errors.ts";
import { GRANT_KINDS, mayControlNode, renderGrants } from "#core/model/access/grants.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { variadicRefArgument, completeStackNames } from "../../base/refs.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

const ARGUMENTS = variadicRefArgument(
  "STACK GRANT",
  "a stack or a pattern such as 'shop-pr-*', then its grants",
  completeStackNames,
);

const grantAdd = buildCommand<Record<never, never>, string[], CliContext>({
  docs: {
    brief: "let confined tokens use something in a stack",
    fullDescription: `Lets confined tokens use a host name, a port or something else that is not the stack's own, such as: davit grant add shop host=shop.example.com port=8080. The stack need not exist yet. A refused deployment names the grants that it needs. The kinds are ${GRANT_KINDS.join(", ")}.`,
  },
  parameters: { positional: ARGUMENTS, flags: {} },
  async func(_flags, name = "", ...grants) {
    await changeGrants(this, name, { add: requireGrants(grants) });
    const dangerous = grants.filter(mayControlNode);
    if (dangerous.length > 0)
      printInfo(this, `warning: with ${dangerous.join(", ")}, a container of ${name} may be able to control its node`);
  },
});

const grantRm = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "take grants from a stack; its services keep running" },
  parameters: { positional: ARGUMENTS, flags: {} },
  async func(_flags, name = "", ...grants) {
    await changeGrants(this, name, { remove: requireGrants(grants) });
  },
});

function requireGrants(grants: readonly string[]): readonly string[] {
  if (grants.length > 0) return grants;
  throw new DavitError("invalid_input", "cannot change grants: name a stack and at least one grant", {
    hint: "for example: `davit grant add shop host=shop.example.com`",
  });
}

async function changeGrants(
  context: CliContext,
  name: string,
  body: { readonly add: readonly string[] } | { readonly remove: readonly string[] },
): Promise<void> {
  const client = await context.client();
  const view = await client("PATCH /v1/grants/{name}", { name, body });
  printResult(context, `${name} has ${view.grants.length === 0 ? "no grants" : `the grants ${view.grants.join(" ")}`}`);
  for (const warning of view.warnings ?? []) printInfo(context, `warning: ${warning}`);
  warnOfMissingGrants(context, [view]);
}

const grantLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the grants of each stack, and those that it lacks" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const views = await client("GET /v1/grants");
    if (json) return printJson(this, views);
    const rows = views.flatMap(({ stack, grants }) => grants.map((grant) => [stack, grant]));
    const empty = "there are no grants; an admin adds one with `davit grant add STACK GRANT`";
    printResult(this, rows.length === 0 ? empty : renderTable(["STACK", "GRANT"], rows, tableWidth(this)));
    warnOfMissingGrants(this, views);
  },
});

export function warnOfMissingGrants(context: CliContext, views: readonly StackGrantsView[]): void {
  for (const { stack, missing } of views.filter((view) => view.missing.length > 0))
    printInfo(
      context,
      `warning: ${stack} runs with settings that are not granted, so a confined token cannot deploy it with them, or open its containers. To allow them: \`davit grant add ${stack} ${renderGrants(missing)}\``,
    );
}

export const GRANT_COMMANDS: Commands = { add: grantAdd, ls: grantLs, rm: grantRm };
