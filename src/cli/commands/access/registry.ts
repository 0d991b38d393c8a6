// Defines the `davit registry` commands, which manage the credentials that nodes use to pull images.

import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { singleRefArgument, completeRegistryHosts } from "../../base/refs.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { warnOfMissingGrants } from "./grant.ts";

type LoginFlags = { readonly username?: string; readonly passwordStdin: boolean };

/** davit registry login: saves credentials for nodes. The coordinator stores them encrypted and never shows them again. */
const registryLogin = buildCommand<LoginFlags, [string], CliContext>({
  docs: { brief: "log in to a registry, so that nodes can pull private images" },
  parameters: {
    aliases: { u: "username" },
    positional: singleRefArgument("HOST", "host name of the registry, such as registry.example.com:5000"),
    flags: {
      username: stringFlag("NAME", "user name"),
      passwordStdin: booleanFlag("read the password from standard input"),
    },
  },
  async func(flags, host) {
    const username = flags.username ?? (await this.prompt(`user name for ${host}: `));
    if (username === undefined || username === "") throw missingCredentialError(host, "user name");
    const password = flags.passwordStdin
      ? (await this.readStdin()).replace(/\r?\n$/, "")
      : await this.prompt(`password of ${username} at ${host}: `, { hidden: true });
    if (password === undefined || password === "") throw missingCredentialError(host, "password");
    const client = await this.client();
    const view = await client("PUT /v1/registries/{host}", { host, body: { username, password } });
    printResult(this, `nodes now log in to ${view.host} as ${view.username}`);
    if (view.warning !== undefined) printInfo(this, `warning: ${view.warning}`);
    // After this login, a confined token (one that sees only its own stack) needs a grant, which is an admin's
    // permission, to use the registry's images. The request fails if the coordinator's version is too old for grants.
    const grants = await client("GET /v1/grants").catch(() => []);
    warnOfMissingGrants(
      this,
      grants.filter(({ missing }) => missing.some((grant) => grant.startsWith("image="))),
    );
  },
});

function missingCredentialError(host: string, field: string): DavitError {
  return new DavitError("invalid_input", `cannot log in to ${host}: no ${field} was given`, {
    hint: "use --username NAME and --password-stdin, or run the command in a terminal, where it asks",
  });
}

/** davit registry ls */
const registryLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the registries with a login" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const registries = await client("GET /v1/registries");
    if (json) return printJson(this, registries);
    if (registries.length === 0)
      return printResult(this, "there are no logins yet; add one with `davit registry login HOST`");
    const rows = registries.map((registry) => [registry.host, registry.username]);
    printResult(this, renderTable(["HOST", "USERNAME"], rows, tableWidth(this)));
  },
});

/** davit registry logout: removes credentials from the coordinator and the nodes. */
const registryLogout = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "log out of a registry" },
  parameters: { positional: singleRefArgument("HOST", "host name of the registry", completeRegistryHosts), flags: {} },
  async func(_flags, host) {
    const client = await this.client();
    await client("DELETE /v1/registries/{host}", { host });
    printResult(this, `removed the login to ${host} from the coordinator and the nodes`);
  },
});

export const REGISTRY_COMMANDS: Commands = { login: registryLogin, ls: registryLs, logout: registryLogout };
