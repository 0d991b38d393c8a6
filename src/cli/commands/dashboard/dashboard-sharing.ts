// Defines the `davit dashboard` commands that share the dashboard with colleagues. The commands enable the dashboard at
// a host name of the ingress, show its state, create invitation links, and disable the dashboard.

import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { TokenView } from "#contract/access/access.ts";
import type { DashboardView } from "#contract/access/dashboard.ts";
import { DavitError } from "#core/base/errors.ts";
import { MAX_INVITATION_LIFETIME_S } from "#core/facts/access/dashboard.ts";
import type { Role } from "#core/model/records.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, parsedFlag, stringFlag } from "../../base/flags.ts";
import { waitForOperation } from "../../base/poll.ts";
import { singleRefArgument } from "../../base/refs.ts";
import { describeRole, parseLifetimeSeconds, warnOfUnconfinedDeployer } from "../../operations/access/token-options.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

const STATUS_COMMAND = "`davit dashboard status`";
const ENABLE_HINT = "run `davit dashboard enable HOST`, with a host name that points to the nodes";

type EnableFlags = { readonly tls?: "auto" | "internal"; readonly certificate?: string; readonly timeout: number };

const dashboardEnable = buildCommand<EnableFlags, [string], CliContext>({
  docs: {
    brief: "serve the dashboard at a host name, with HTTPS and a login",
    fullDescription:
      "Makes the ingress of every node serve the dashboard at https://HOST, and waits until it does. The host name must point to the nodes; the coordinator needs no open port. Colleagues log in with a token, or with a link from davit dashboard invite. Changing the host name ends all sessions.",
  },
  parameters: {
    positional: singleRefArgument("HOST", "a host name that no service uses, such as davit.example.com"),
    flags: {
      tls: {
        kind: "enum",
        values: ["auto", "internal"],
        optional: true,
        brief: "source of the certificate, as for routes (default: auto)",
      },
      certificate: stringFlag("NAME", "use this certificate from davit certificate add"),
      timeout: { kind: "parsed", parse: parseDuration, brief: "how long to wait", default: "2m", placeholder: "TIME" },
    },
  },
  async func({ tls, certificate, timeout }, host) {
    if (tls !== undefined && certificate !== undefined)
      throw new DavitError("invalid_input", "use either --tls or --certificate");
    const client = await this.client();
    const body = { host, tls: certificate === undefined ? (tls ?? "auto") : { certificate } };
    await client("PUT /v1/dashboard", { body });
    const view = await waitForOperation(this, {
      read: () => client("GET /v1/dashboard"),
      isDone: (current) => hasCertificateFailed(current) || current.nodes.every(({ state }) => state !== "pending"),
      describe: ({ certificateSource }) => `waiting for ${certificateSource ? "the nodes" : "the certificate"}`,
      timeoutMs: timeout,
      operation: "enabling the dashboard",
      progressCommand: STATUS_COMMAND,
    });
    if (view !== undefined) reportEnabled(this, host, view);
  },
});

function hasCertificateFailed({ certificateSource, certificateError }: DashboardView): boolean {
  return certificateSource === undefined && certificateError !== undefined;
}

/** Throws `unavailable` if no node serves the dashboard. */
function reportEnabled(context: CliContext, host: string, view: DashboardView): void {
  const prefix = `the dashboard is enabled, but https://${host} does not work yet`;
  if (hasCertificateFailed(view))
    throw new DavitError("unavailable", `${prefix}: it has no certificate: ${view.certificateError ?? ""}`, {
      hint: `point ${host} to the nodes and open port 80, then run \`davit certificate renew ${host}\`. Or use --tls internal`,
    });
  if (view.nodes.length === 0)
    throw new DavitError("unavailable", `${prefix}: the cluster has no node`, {
      hint: "add one: `davit node add USER@HOST`",
    });
  const nonServingNodes = view.nodes.filter(({ state }) => state !== "serving");
  if (nonServingNodes.length === view.nodes.length)
    throw new DavitError("unavailable", `${prefix}: no node serves it`, {
      details: nonServingNodes.map(({ name, reason = "" }) => ({ where: name, message: reason })),
      hint: `davit keeps trying; see ${STATUS_COMMAND}`,
    });
  for (const { name, reason = "" } of nonServingNodes)
    printInfo(context, `warning: ${name} does not serve it: ${reason}`);
  printResult(context, `the dashboard is at https://${host}`);
  if (view.certificateSource === "internal")
    printInfo(context, "browsers must trust the cluster's own CA, which `davit certificate authority` prints");
  printInfo(
    context,
    `point ${host} to the nodes, then invite a colleague: \`davit dashboard invite NAME --role viewer\``,
  );
}

const dashboardDisable = buildCommand<Record<never, never>, [], CliContext>({
  docs: { brief: "stop serving the dashboard at its host name, and end all sessions and invitations" },
  parameters: {},
  async func() {
    await (
      await this.client()
    )("DELETE /v1/dashboard");
    printResult(this, "the dashboard is disabled, and all its sessions have ended; tokens stay valid");
  },
});

const dashboardStatus = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "show the dashboard's address, and which nodes serve it" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const view = await (await this.client())("GET /v1/dashboard");
    if (json) return printJson(this, view);
    if (!view.enabled) return printResult(this, `the dashboard is disabled; ${ENABLE_HINT}`);
    const error = view.certificateError === undefined ? "" : ` (${view.certificateError})`;
    const rows = view.nodes.map(({ name, state, reason = "" }) => [name, state, reason]);
    printResult(this, `address: ${view.url ?? ""}\ncertificate: ${view.certificateSource ?? "none yet"}${error}\n`);
    printResult(this, renderTable(["NODE", "STATE", "REASON"], rows, tableWidth(this)));
  },
});

type TokenFlags = {
  readonly confined: boolean;
  readonly role?: Role;
  readonly stack?: string;
  readonly expires?: number;
};
type InviteFlags = TokenFlags & { readonly linkExpires: number; readonly json: boolean };

const dashboardInvite = buildCommand<InviteFlags, [string], CliContext>({
  docs: {
    brief: "print a link that logs one browser in, once",
    fullDescription:
      "Creates the token NAME unless it exists, and prints a link that logs one browser in with it. Run it again for another browser; the new link replaces an unused one. The browser stays logged in until it logs out, the token expires, or you run davit token revoke NAME.",
  },
  parameters: {
    positional: singleRefArgument("NAME", "name of the colleague's token"),
    flags: {
      role: {
        kind: "enum",
        values: ["admin", "deployer", "viewer"],
        optional: true,
        brief: "role of a new token (default: viewer)",
      },
      stack: stringFlag("NAME", "the only stack that a new token can deploy; see also --confined"),
      confined: booleanFlag("a new token sees only its stack, and needs grants"),
      expires: parsedFlag("TIME", parseLifetimeSeconds, "how long a new token is valid (default: 90d)"),
      linkExpires: {
        kind: "parsed",
        parse: parseLifetimeSeconds,
        brief: "how long the link can be used, at most 30d",
        default: "24h",
        placeholder: "TIME",
      },
      json: JSON_FLAG,
    },
  },
  async func({ linkExpires, json, ...tokenFlags }, name) {
    const prefix = `cannot invite '${name}'`;
    // The API also checks the link's lifetime and that the dashboard is enabled, but by then the token would exist.
    if (linkExpires > MAX_INVITATION_LIFETIME_S)
      throw new DavitError("invalid_input", `${prefix}: a link must expire within 30 days`);
    const client = await this.client();
    if (!(await client("GET /v1/dashboard")).enabled)
      throw new DavitError("conflict", `${prefix}: the dashboard is disabled`, { hint: ENABLE_HINT });
    const { token, isNew } = await findOrCreateToken(client, name, tokenFlags);
    const body = { expiresInSeconds: linkExpires };
    const invitation = await client("POST /v1/tokens/{ref}/invitation", { ref: token.id, body });
    if (json) return printJson(this, invitation);
    printInfo(this, `${isNew ? "created" : "using the existing"} token ${describeToken(token)}`);
    printInfo(this, `this link logs in one browser, once, until ${invitation.expiresAt}:`);
    printResult(this, invitation.url);
    warnOfUnconfinedDeployer(this, token);
  },
});

/** Throws `already_exists` if the token exists and the flags ask for other rights or set a lifetime. */
async function findOrCreateToken(
  client: DavitClient,
  name: string,
  { role, stack, confined, expires }: TokenFlags,
): Promise<{ readonly token: TokenView; readonly isNew: boolean }> {
  const body = {
    name,
    role: role ?? "viewer",
    ...(stack === undefined ? {} : { stack }),
    ...(confined && { confined }),
    ...(expires === undefined ? {} : { expiresInSeconds: expires }),
  };
  try {
    return { token: await client("POST /v1/tokens", { body }), isNew: true };
  } catch (error) {
    if (!(error instanceof DavitError) || error.code !== "already_exists") throw error;
    const token = (await client("GET /v1/tokens")).findLast((other) => other.name === name && !other.revokedAt);
    if (token === undefined) throw error;
    const hasRoleOrStackFlag = role !== undefined || stack !== undefined || confined;
    const hasTheseRights = body.role === token.role && stack === token.stack && confined === (token.confined ?? false);
    if (expires === undefined && (!hasRoleOrStackFlag || hasTheseRights)) return { token, isNew: false };
    throw new DavitError(
      "already_exists",
      `cannot invite '${name}': there is already a token ${describeToken(token)}`,
      {
        hint: `leave out --role, --stack and --expires to use it, or revoke it first: \`davit token revoke '${name}'\``,
      },
    );
  }
}

function describeToken(token: TokenView): string {
  return `${token.name} (${describeRole(token)}), valid until ${token.expiresAt}`;
}

export const DASHBOARD_SHARING_COMMANDS: Commands = {
  enable: dashboardEnable,
  invite: dashboardInvite,
  status: dashboardStatus,
  disable: dashboardDisable,
};
