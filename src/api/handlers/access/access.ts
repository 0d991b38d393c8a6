// Handles the API endpoints for user tokens and registry logins, and builds their views (the JSON form in responses).

import { issueUserToken } from "#auth/user-tokens.ts";
import type { RegistryView, TokenView } from "#contract/access/access.ts";
import type * as contract from "#contract/access/access.ts";
import { compareBy } from "#core/base/compare.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { putRegistryLogin, parseRegistryHost, removeRegistryLogin } from "#core/commands/access/registries.ts";
import { createToken, resolveToken, revokeToken } from "#core/commands/access/tokens.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import type { RegistryLogin } from "#core/model/access/registry-login.ts";
import type { UserToken } from "#core/model/records.ts";
import { findCluster, type State } from "#core/model/world.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";

export function accessHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend, options } = deps;
  const toView = (token: UserToken): TokenView => tokenView(token, backend.tokenLastUsedMs(token.id));

  const findLogin = (host: string) => (state: State) => state.registryLogin.get(parseRegistryHost(host));

  return {
    "GET /v1/tokens": () =>
      [...backend.world().state.userToken.values()].map(toView).sort(compareBy(({ createdAt }) => createdAt)),
    "POST /v1/tokens": async ({ body, actor }) => {
      const { result } = await mutate(deps, actor, "token.create", createToken(body));
      const cluster = findCluster(backend.world().state);
      return { ...toView(result), token: await issueUserToken(options.signer, cluster?.id ?? "", result) };
    },
    "DELETE /v1/tokens/{ref}": async ({ params: { ref }, actor, ifMatch }) => {
      const findToken = (state: State, { nowMs }: CommandContext): UserToken => resolveToken(state, ref, nowMs);
      const command = ifUnchanged(`token ${ref}`, ifMatch, findToken, revokeToken(ref));
      return toView((await mutate(deps, actor, "token.revoke", command)).result);
    },
    "GET /v1/registries": () =>
      [...backend.world().state.registryLogin.values()].map(registryView).sort(compareBy((one) => one.host)),
    "PUT /v1/registries/{host}": async ({ params: { host }, body: { username, password }, actor, ifMatch }) => {
      const putCommand = putRegistryLogin({ host, username, sealedPassword: backend.encrypt(password) });
      const command = ifUnchanged(`login to ${host}`, ifMatch, findLogin(host), putCommand);
      const check = await backend.checkLogin({ host: parseRegistryHost(host), username, password });
      if (check.kind === "refused")
        throw new DavitError(
          "invalid_input",
          `the registry refuses the login of ${username}: ${check.reason}; nothing was changed`,
          {
            hint: "check the user name and the password. Many registries need an access token as the password",
          },
        );
      const view = registryView((await mutate(deps, actor, "registry.login", command)).result);
      return check.kind === "accepted" ? view : { ...view, warning: `the login could not be checked: ${check.reason}` };
    },
    "DELETE /v1/registries/{host}": async ({ params: { host }, actor, ifMatch }) => {
      const command = ifUnchanged(`login to ${host}`, ifMatch, findLogin(host), removeRegistryLogin(host));
      await mutate(deps, actor, "registry.logout", command);
      return undefined;
    },
  };
}

export function tokenView(token: UserToken, lastUsedMs: number | undefined): TokenView {
  return {
    id: token.id,
    name: token.name,
    role: token.role,
    ...optionalField("stack", token.stack),
    ...optionalField("confined", token.confined),
    createdAt: toIsoTime(token.createdAtMs),
    expiresAt: toIsoTime(token.expiresAtMs),
    ...optionalField("revokedAt", token.revokedAtMs === undefined ? undefined : toIsoTime(token.revokedAtMs)),
    ...optionalField("lastUsedAt", lastUsedMs === undefined ? undefined : toIsoTime(lastUsedMs)),
    index: token.index,
  };
}

function registryView({ id, username, index }: RegistryLogin): RegistryView {
  return { host: id, username, index };
}
