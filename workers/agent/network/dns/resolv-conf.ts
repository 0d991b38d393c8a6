// Renders a container's /etc/resolv.conf, and parses the host's resolv.conf. davit adds no `search` list of its own,
// because musl, glibc and busybox apply such lists differently. Instead, davit's resolver uses the client's address to
// decide what a short name means, and searches the host's domains itself. Has no side effects.

import { nodesInSiteOf } from "#core/mesh/paths.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import { RESOLV_CONF } from "../../engine/create-body.ts";

/**
 * Renders a task's resolv.conf. The first nameserver is this node's resolver. The second is another resolver in its site, as
 * a fallback while this node's agent restarts. A task with its own `dns` setting gets no fallback, because other nodes
 * do not know the servers in that setting.
 */
export function renderResolvConf(task: TaskAssignment, mesh: MeshRoutes, nodeId: string): string {
  const { dns = [], dnsSearch, dnsOptions } = task.container.runtime;
  const search = withoutLineBreaks(dnsSearch);
  const nodes = nodesInSiteOf(mesh, nodeId).toSorted((a, b) => a.number - b.number);
  const ownIndex = nodes.findIndex((node) => node.nodeId === nodeId);
  const servers = [
    nodes[ownIndex],
    ...(dns.length > 0 || nodes.length < 2 ? [] : [nodes[(ownIndex + 1) % nodes.length]]),
  ];
  const options = ["timeout:1", "attempts:3", ...withoutLineBreaks(dnsOptions)];
  const lines = [
    `# ${task.serviceName}, by davit: written again when it changes`,
    ...servers.flatMap((node) => (node === undefined ? [] : [`nameserver ${gatewayOf(node.subnet)}`])),
    ...(search.length === 0 ? [] : [`search ${search.join(" ")}`]),
    `options ${options.join(" ")}`,
  ];
  return `${lines.join("\n")}\n`;
}

/**
 * Drops values that contain a line break, which would inject a line into the file. Earlier releases stored these values
 * without validation.
 */
function withoutLineBreaks(values: readonly string[] = []): readonly string[] {
  return values.filter((value) => !/[\r\n]/.test(value));
}

/**
 * Whether davit provides the container's resolv.conf. False if the container uses host networking or has no network, or
 * if the user mounts that file.
 */
export function hasManagedResolvConf(task: TaskAssignment): boolean {
  const { networkMode, mounts } = task.container;
  return networkMode === undefined && !mounts.some(({ target }) => target === RESOLV_CONF);
}

/** Returns the nameservers of a resolv.conf in order, without those in `except`. */
export function parseNameservers(text: string, except: ReadonlySet<string>): readonly string[] {
  const servers = text
    .split("\n")
    .flatMap((line) => /^\s*nameserver\s+([0-9a-fA-F.:]+(?:%[\w.-]+)?)/.exec(line)?.[1] ?? []);
  return [...new Set(servers)].filter((server) => !except.has(server));
}

/** Returns the search domains of a resolv.conf. The last line counts. systemd-resolved writes "search ." for none. */
export function parseSearchDomains(text: string): readonly string[] {
  const list = [...text.matchAll(/^[ \t]*(?:search|domain)[ \t]+([^#;\n]*)/gm)].at(-1)?.[1] ?? "";
  return [
    ...new Set(list.split(/\s+/).flatMap((word) => /^([\w-]{1,63}(?:\.[\w-]{1,63})*)\.?$/.exec(word)?.[1] ?? [])),
  ];
}
