// Defines the `davit token` commands, which manage tokens for the HTTP API.

import { buildCommand } from "@stricli/core";
import { formatAge, shortId } from "#client/units.ts";
import type { TokenCreated, TokenView } from "#contract/access/access.ts";
import type { Role } from "#core/model/records.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import {
  type CliContext,
  type Commands,
  JSON_FLAG,
  printInfo,
  printResult,
  printJson,
  printVerbatim,
} from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { singleRefArgument, completeTokenNames } from "../../base/refs.ts";
import { warnOfUnconfinedDeployer, describeRole, parseLifetimeSeconds } from "../../operations/access/token-options.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { warnOfMissingGrants } from "./grant.ts";

type CreateFlags = {
  readonly role?: Role;
  readonly stack?: string;
  readonly confined: boolean;
  readonly ssh: boolean;
  readonly expires: number;
  readonly json: boolean;
};

/** davit token create: creates a token for a user. It is printed once and cannot be shown again. */
const tokenCreate = buildCommand<CreateFlags, [string], CliContext>({
  docs: {
    brief: "create a token; it is shown only once",
    fullDescription:
      "Creates a token for remote access. Only the token goes to standard output, so you can write TOKEN=$(davit token create ci). A viewer can read the state and the logs of all stacks, a deployer can also deploy, an admin can do everything. A deployer can become root on the nodes, also with --stack, unless it is --confined. A confined token sees and changes only its stack, and needs grants for host names, ports and whatever else is not its own: see davit grant.",
  },
  parameters: {
    positional: singleRefArgument("NAME", "name of the token, such as the name of its user"),
    flags: {
      role: {
        kind: "enum",
        values: ["admin", "deployer", "viewer"],
        brief: "the token's role (default: viewer, or deployer with --confined)",
        optional: true,
      },
      stack: stringFlag(
        "NAME",
        "the only stack that it can deploy; with --confined also a pattern such as 'shop-pr-*'",
      ),
      confined: booleanFlag("keep it away from the nodes and from other stacks"),
      ssh: booleanFlag("give it an SSH key, and print one secret for a pipeline: see davit help ci"),
      expires: {
        kind: "parsed",
        parse: parseLifetimeSeconds,
        brief: "how long it is valid",
        default: "90d",
        placeholder: "TIME",
      },
      json: JSON_FLAG,
    },
  },
  async func(flags, name) {
    const { stack, confined, expires, role = confined ? "deployer" : "viewer" } = flags;
    const client = await this.client();
    const body = {
      name,
      role,
      expiresInSeconds: expires,
      ...(stack === undefined ? {} : { stack }),
      ...(confined && { confined }),
    };
    const createdToken: TokenCreated & { readonly secret?: string } = flags.ssh
      ? await (await import("../../operations/access/ssh-token.ts")).createSshToken(this, body)
      : await client("POST /v1/tokens", { body });
    if (flags.json) return printJson(this, createdToken);
    printInfo(
      this,
      `created token ${createdToken.name} (${describeRole(createdToken)}), valid until ${createdToken.expiresAt}; store it now, it is not shown again`,
    );
    printVerbatim(this, createdToken.secret ?? createdToken.token);
    warnOfUnconfinedDeployer(this, createdToken);
    if (stack?.endsWith("*") === true) {
      const names = (await client("GET /v1/stacks")).map((one) => one.name).filter((one) => matchesStack(stack, one));
      if (names.length > 0) printInfo(this, `warning: ${stack} also covers the existing stacks ${names.join(", ")}`);
    }
    if (role === "deployer" && confined) {
      const views = await client("GET /v1/grants");
      warnOfMissingGrants(
        this,
        views.filter((view) => matchesStack(stack ?? "", view.stack)),
      );
    }
  },
});

/** davit token ls */
const tokenLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the tokens and their last use" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const tokens = await client("GET /v1/tokens");
    if (json) return printJson(this, tokens);
    if (tokens.length === 0)
      return printResult(this, "there are no tokens yet; create one with `davit token create NAME`");
    printResult(this, renderTokens(tokens, this.nowMs(), tableWidth(this)));
  },
});

export function renderTokens(tokens: readonly TokenView[], nowMs: number, width?: number): string {
  const rows = tokens.map((token) => [
    shortId(token.id),
    token.name,
    describeRole(token),
    token.revokedAt === undefined ? token.expiresAt : `revoked ${token.revokedAt}`,
    token.lastUsedAt === undefined ? "-" : `${formatAge(token.lastUsedAt, nowMs)} ago`,
  ]);
  return renderTable(["ID", "NAME", "ROLE", "UNTIL", "LAST USED"], rows, width);
}

/** davit token revoke: invalidates a token immediately. */
const tokenRevoke = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "revoke a token" },
  parameters: { positional: singleRefArgument("TOKEN", "name, ID or start of the ID", completeTokenNames), flags: {} },
  async func(_flags, ref) {
    const client = await this.client();
    const token = await client("DELETE /v1/tokens/{ref}", { ref });
    printResult(this, `${token.name} is revoked`);
  },
});

export const TOKEN_COMMANDS: Commands = { create: tokenCreate, ls: tokenLs, revoke: tokenRevoke };
