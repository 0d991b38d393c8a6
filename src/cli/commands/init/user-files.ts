// Saves a context with the coordinators' addresses on the user's machine, for later commands.
// A cluster gets only one context, and a context is never taken from another cluster.

import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { formatAddress } from "#ssh/base/target.ts";
import { parseKnownHosts, verifyHostKey } from "#ssh/config/known-hosts.ts";
import { type ResolvedTarget, resolveOptionsOf, resolveTarget, type SshFiles } from "#ssh/config/resolve.ts";
import { hasLocalCoordinator, parseHosts } from "../../connection/connect.ts";
import {
  DEFAULT_CONTEXT,
  type Environment,
  readContexts,
  type SavedContext,
  writeContexts,
} from "../../connection/saved-contexts.ts";
import { hasAddress } from "../../operations/nodes/replace.ts";
import { type Host, nodeOf, type Plan } from "./plan.ts";

const REBUILT_CONTEXT = "rebuilt";

/** Returns the name for the cluster's context. Throws if that name means another cluster. */
export function chooseContextName(
  env: Environment,
  plan: Plan,
  givenName: string | undefined,
  isRebuild = false,
): string {
  const { contexts } = readContexts(env);
  const own = contexts.filter((context) => {
    const hosts = hostsOf(env, context, plan.hosts);
    // If a host was installed again, the old cluster may live on at the context's other address.
    // A rebuilt cluster has the ID of its original, which may live on too.
    return plan.cluster === undefined
      ? !hosts.includes(undefined)
      : (!isRebuild && context.clusterId === plan.cluster.clusterId) ||
          hosts.some((host) => host?.hasCoordinator === true);
  });
  const isDefaultTaken = contexts.some(({ name }) => name === DEFAULT_CONTEXT) || hasLocalCoordinator(env);
  const name = givenName ?? own[0]?.name ?? (isRebuild && isDefaultTaken ? REBUILT_CONTEXT : DEFAULT_CONTEXT);
  const saved = contexts.find((context) => context.name === name);
  if (saved === undefined ? name !== DEFAULT_CONTEXT || !hasLocalCoordinator(env) : own.includes(saved)) return name;
  throw new DavitError(
    "already_exists",
    `the context ${name} means another cluster: ${saved?.host ?? "the coordinator on this machine"}`,
    { hint: "give the new one another name with --name NAME. To add hosts to the other one, use `davit node add`" },
  );
}

/** Returns for each address of the context which of these hosts it means, or meant before that host's address changed. */
function hostsOf(env: Environment, context: SavedContext, hosts: readonly Host[]): readonly (Host | undefined)[] {
  const logins = parseHosts(context.host, env).map((address) => {
    if (address.kind !== "ssh") return undefined;
    try {
      return resolveTarget(address.target, { ...resolveOptionsOf(env, context.sshFiles), identityFiles: [] });
    } catch {
      // A context whose SSH configuration is gone must not prevent a new cluster.
      return undefined;
    }
  });
  const found = logins.map(
    (saved) => saved && hosts.find(({ login }) => formatAddress(login) === formatAddress(saved)),
  );
  const others = hosts.filter((host) => !found.includes(host));
  return logins.map((saved, index) => found[index] ?? (saved && others.find((host) => wasAt(host, saved, context))));
}

/** The host key alone is not enough, because hosts that were cloned from one image share it. */
function wasAt(host: Host, saved: ResolvedTarget, { clusterId }: SavedContext): boolean {
  const node = nodeOf(host, host.cluster);
  if (node === undefined) return false;
  const isSameCluster = clusterId === undefined ? hasAddress(node, saved) : clusterId === host.cluster?.clusterId;
  const known = parseKnownHosts(saved.knownHosts.join("\n"));
  return isSameCluster && verifyHostKey(known, saved, host.hostKey.split(" ")[1] ?? "").kind === "known";
}

/** The cluster knows its hosts' addresses, but not how this machine logs in to them. */
export function missingCoordinatorWarning(
  env: Environment,
  name: string,
  { hosts, cluster, primary }: Plan,
): string | undefined {
  const savedCount =
    readContexts(env)
      .contexts.find((context) => context.name === name)
      ?.host.split(",").length ?? 0;
  const missing = cluster?.nodes.find(
    (node) =>
      [cluster.roles.primary, cluster.roles.standby].includes(node.name) &&
      !hosts.some((host) => nodeOf(host, cluster) === node),
  );
  if (missing === undefined || savedCount > 1) return undefined;
  const isClusterAddress = cluster?.nodes.some((node) => hasAddress(node, primary.login)) === true;
  const login = `${primary.login.user}@${isClusterAddress ? missing.address : "HOST"}`;
  return `warning: this machine does not know the coordinator on ${missing.name}, so its commands fail while ${primary.target} is down\nhint: name that host too: \`davit init ${primary.target} ${login}\``;
}

/** Adds the addresses of these coordinators to the context. Makes it the current one if there is none. */
export function saveContext(
  env: Environment,
  name: string,
  coordinators: readonly Host[],
  sshFiles: SshFiles,
  clusterId?: string,
): void {
  const saved = readContexts(env);
  const previous = saved.contexts.find((context) => context.name === name);
  const listed = previous === undefined ? [] : hostsOf(env, previous, coordinators);
  const earlierUrls = previous?.host.split(",").map((url, index) => listed[index]?.url ?? url) ?? [];
  const host = [...new Set([...earlierUrls, ...coordinators.map(({ url }) => url)])].join(",");
  const contexts = [
    ...saved.contexts.filter((other) => other !== previous),
    { ...previous, name, host, sshFiles, ...optionalField("clusterId", clusterId) },
  ];
  const isDefaultInUse = hasLocalCoordinator(env) || contexts.some((context) => context.name === DEFAULT_CONTEXT);
  writeContexts(env, { ...(!isDefaultInUse && { current: name }), ...saved, contexts });
}
