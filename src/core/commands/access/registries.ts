// Defines the commands for registry logins. The password arrives encrypted, so its plain text never appears in the
// state, an event or the audit log. Pure.

import { DavitError } from "../../base/errors.ts";
import { registryKey } from "../../model/access/registry-key.ts";
import type { RegistryLogin } from "../../model/access/registry-login.ts";
import type { State } from "../../model/world.ts";
import type { LoginCheck } from "../../protocol/image-calls.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, eventOf } from "../base/command.ts";

/** A registry host as it appears in image names, with an optional port. */
const HOST_PATTERN = /^[a-zA-Z0-9][a-zA-Z0-9.-]{0,252}(:\d{1,5})?$/;

/**
 * Normalises a registry host for lookups: removes the scheme and path, and maps Docker Hub's aliases to one name.
 * Throws `invalid_input`.
 */
export function parseRegistryHost(text: string): string {
  const host = text.replace(/^https?:\/\//, "").split("/")[0] ?? "";
  if (!HOST_PATTERN.test(host))
    throw new DavitError("invalid_input", `'${text}' is not a registry host`, {
      hint: "write it as in image names: registry.example.com:5000",
    });
  return registryKey(host);
}

/** Stores or replaces the login of a registry. */
export function putRegistryLogin(input: {
  readonly host: string;
  readonly username: string;
  readonly sealedPassword: string;
}): Command<RegistryLogin> {
  return (state) => {
    const id = parseRegistryHost(input.host);
    const changeSet = new ChangeSet();
    const { username, sealedPassword } = input;
    const record = changeSet.replace("registryLogin", state.registryLogin.get(id), { id, username, sealedPassword });
    changeSet.addEvent(eventOf("registry.login", { id, name: id }, `login to ${id} as ${username}`));
    return changeSet.finish(record);
  };
}

/** Records whether the registry takes a login, unless the check could not tell or the login has been replaced since. */
export function recordLoginCheck(state: State, checked: RegistryLogin, check: LoginCheck): CommandOutcome<undefined> {
  const changeSet = new ChangeSet();
  const current = state.registryLogin.get(checked.id);
  if (current?.sealedPassword === checked.sealedPassword) {
    const { refusal, ...login } = current;
    if (check.kind === "accepted" && refusal !== undefined) changeSet.replace("registryLogin", current, login);
    if (check.kind === "refused" && refusal === undefined)
      changeSet.replace("registryLogin", current, { ...login, refusal: check.reason });
  }
  return changeSet.finish(undefined);
}

/** Deletes the login of a registry. Throws `not_found`. */
export function removeRegistryLogin(host: string): Command<RegistryLogin> {
  return (state) => {
    const id = parseRegistryHost(host);
    const existing = state.registryLogin.get(id);
    if (existing === undefined)
      throw new DavitError("not_found", `cannot log out: there is no login to ${id}`, {
        hint: "list the logins: `davit registry ls`",
      });
    const changeSet = new ChangeSet();
    changeSet.remove("registryLogin", existing);
    changeSet.addEvent(eventOf("registry.logout", { id, name: id }, `login to ${id} removed`));
    return changeSet.finish(existing);
  };
}
