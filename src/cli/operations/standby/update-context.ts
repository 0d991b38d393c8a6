// Gives a saved context the addresses of the hosts that run the coordinators now. A new address and its host key are
// saved only after a login, at which the host has shown the key that the cluster knows.

import type { CoordinatorHostView } from "#contract/cluster/standby.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { formatAddress } from "#ssh/base/target.ts";
import { formatKnownHostsLine, knownHostLinesFor, parseKnownHosts, verifyHostKey } from "#ssh/config/known-hosts.ts";
import { placesForHostKeys, resolveOptionsOf, resolveRoute } from "#ssh/config/resolve.ts";
import { userLoginsOf } from "#ssh/shell/user-logins.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { parseHosts } from "../../connection/connect.ts";
import { compareContext, type ContextChanges, type SavedLogin } from "../../connection/context-changes.ts";
import { findRemoteSocket } from "../../connection/remote-socket.ts";
import { saveHostKeys } from "../../connection/save-host-keys.ts";
import { type Environment, readContexts, type SavedContext, writeContexts } from "../../connection/saved-contexts.ts";

/**
 * `hosts` may be outdated, so the coordinator is asked again before anything changes. With `retries`, a host is tried
 * even if this machine has failed to log in there before.
 */
export async function updateContext(
  context: CliContext,
  name: string,
  hosts: readonly CoordinatorHostView[],
  retries: boolean,
): Promise<void> {
  const { env } = context;
  const saved = readContexts(env).contexts.find((one) => one.name === name);
  if (saved === undefined) return;
  const logins = saved.host.split(",").map((url) => loginOf(env, saved, url.trim()));
  const isDue = ({ address }: CoordinatorHostView): boolean => retries || address !== saved.unreachable;
  const hasWork = (found: ContextChanges | undefined): found is ContextChanges =>
    found !== undefined && (found.stale.length > 0 || found.missing.some(isDue));
  if (!hasWork(compareContext(logins, hosts))) return;
  const client = await context.client();
  const [pair, { clusterId }] = await Promise.all([client("GET /v1/standby"), client("GET /v1/version")]);
  const changes = compareContext(logins, pair.hosts ?? []);
  if (!hasWork(changes) || clusterId !== (saved.clusterId ?? clusterId)) return;
  // A standby that is down or still being installed says nothing about this machine's access.
  const missing = pair.isPaired ? changes.missing.find(isDue) : undefined;
  const added = missing && (await admit(context, saved, changes.model, missing));
  if (missing === undefined && changes.stale.length === 0) return;
  const urls = [
    ...logins.map(({ url }) => url).filter((url) => !changes.stale.includes(url)),
    ...(added ? [added] : []),
  ];
  const { unreachable: _earlier, ...rest } = saved;
  const next = {
    ...rest,
    host: urls.join(","),
    ...(missing && added === undefined && { unreachable: missing.address }),
  };
  // Another command may have changed the file during the login.
  const latest = readContexts(env);
  const isSaved = (one: SavedContext): boolean => one.name === name && one.host === saved.host;
  if (!latest.contexts.some(isSaved)) return;
  writeContexts(env, { ...latest, contexts: latest.contexts.map((one) => (isSaved(one) ? next : one)) });
  if (added !== undefined || changes.stale.length > 0)
    printInfo(context, `the context ${name} now has ${urls.join(" and ")}`);
}

function sshAddressOf(env: Environment, url: string): { readonly target: string; readonly path: string } {
  const [address] = parseHosts(url, env);
  if (address?.kind === "ssh") return address;
  throw new DavitError("invalid_input", `${url} is no SSH address`);
}

function loginOf(env: Environment, { sshFiles }: SavedContext, url: string): SavedLogin {
  const { target } = resolveRoute(sshAddressOf(env, url).target, resolveOptionsOf(env, sshFiles));
  const hostKeys = knownHostLinesFor(target.knownHosts.join("\n"), target)
    .flatMap(parseKnownHosts)
    .flatMap(({ marker, keyType, key }) => (marker === undefined ? `${keyType} ${key}` : []));
  return { url, address: formatAddress(target), hostKeys };
}

/** Returns the host's address for the context. Warns if this machine cannot use it. */
async function admit(
  context: CliContext,
  { name, sshFiles }: SavedContext,
  model: string,
  { node, address, hostKey }: CoordinatorHostView,
): Promise<string | undefined> {
  const { env } = context;
  const [known, options] = [sshAddressOf(env, model), resolveOptionsOf(env, sshFiles)];
  const { user } = resolveRoute(known.target, options).target;
  const login = `${user}@${address}`;
  printInfo(context, `logging in to ${login}, to add the coordinator on ${node} to the context ${name} …`);
  try {
    const { jumps, target } = resolveRoute(login, options);
    const verdict = verifyHostKey(parseKnownHosts(target.knownHosts.join("\n")), target, hostKey.split(" ")[1] ?? "");
    // A key that contradicts the user's own files is never trusted.
    const isNew = verdict.kind === "unknown";
    const knownHosts = isNew ? [formatKnownHostsLine(target, hostKey)] : target.knownHosts;
    await findRemoteSocket(await userLoginsOf(env).connect({ jumps, target: { ...target, knownHosts } }), known.path);
    const place = placesForHostKeys(login, options).at(-1);
    if (isNew && place === undefined) throw new Error("your SSH configuration names no file for its host key");
    if (isNew && place !== undefined)
      saveHostKeys([{ file: place.file, knownHostsLine: formatKnownHostsLine(place.address, hostKey) }]);
    return `ssh://${login}${known.path}`;
  } catch (error) {
    printInfo(
      context,
      `warning: the context ${name} lacks the coordinator on ${node}, so its commands fail while ${known.target} is down: ${reasonOf(error)}\nhint: name that host as this machine reaches it: \`davit init ${known.target} ${user}@HOST\``,
    );
    return undefined;
  }
}
