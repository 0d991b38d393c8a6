// Chooses where to send a request that stops the coordinator on a node. That coordinator would pass the request on to
// the primary, and then break off the answer.

import type { DavitClient } from "#client/types.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { addressesOf, connectTo, type CoordinatorAddress } from "../../connection/connect.ts";

/** Returns a client without the node's address, if the cluster has another. It recognises the node by its host key. */
export async function clientAvoiding(context: CliContext, ref: string): Promise<DavitClient> {
  const { cluster, env } = context;
  const [client, addresses] = [await context.client(), addressesOf(cluster.current, env)];
  if (addresses.length === 1) return client;
  const node = await client("GET /v1/nodes/{ref}", { ref }).catch(() => undefined);
  const { resolveOptionsOf, resolveTarget } = await import("#ssh/config/resolve.ts");
  const { knownHostLinesFor, parseKnownHosts } = await import("#ssh/config/known-hosts.ts");
  const { fingerprintOfKeyLine } = await import("#ssh/keys/host-keys.ts");
  const isNode = (address: CoordinatorAddress): boolean => {
    if (address.kind !== "ssh") return false;
    const login = resolveTarget(address.target, resolveOptionsOf(env, address.sshFiles));
    return knownHostLinesFor(login.knownHosts.join("\n"), login)
      .flatMap(parseKnownHosts)
      .some(({ keyType, key }) => fingerprintOfKeyLine(`${keyType} ${key}`) === node?.hostKeyFingerprint);
  };
  const others = addresses.filter((address) => !isNode(address));
  if (others.length === 0 || others.length === addresses.length) return client;
  const other = await connectTo(others, env, cluster.current.token, (message) => printInfo(context, message));
  return await other("GET /v1/health").then(
    () => other,
    () => client,
  );
}
