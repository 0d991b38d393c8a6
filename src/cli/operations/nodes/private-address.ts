// Lets the coordinator join a host at a private address, when the given one is open only to the user's machine. The host
// must show the same host key there.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { kindOf } from "#core/base/errors.ts";
import { formatAddress, type SshServer } from "#ssh/base/target.ts";
import { formatKnownHostsLine } from "#ssh/config/known-hosts.ts";
import type { Connection } from "#ssh/connection/connection.ts";

export function atServer(request: JoinRequest, { address, hostKey }: SshServer): JoinRequest {
  return {
    ...request,
    ...address,
    jump: [],
    knownHosts: [formatKnownHostsLine(address, hostKey), ...request.knownHosts],
  };
}

/** `logIn` connects from this machine. It is called only if the coordinator does not reach the request's address. */
export async function joinAtAnyAddress<Result>(
  request: JoinRequest,
  join: (request: JoinRequest) => Promise<Result>,
  logIn: () => Promise<Connection>,
): Promise<Result> {
  try {
    return await join(request);
  } catch (error) {
    if (kindOf(error) !== "host_unreachable") throw error;
    const servers = await logIn().then(readPrivateServers, (cause: unknown) =>
      Promise.reject(kindOf(cause) === "host_unreachable" ? error : cause),
    );
    for (const server of servers.filter(({ address }) => formatAddress(address) !== formatAddress(request))) {
      try {
        return await join(atServer(request, server));
      } catch (cause) {
        if (kindOf(cause) !== "host_unreachable" && kindOf(cause) !== "host_key_changed") throw cause;
      }
    }
    throw error;
  }
}

async function readPrivateServers(connection: Connection): Promise<readonly SshServer[]> {
  const { privateAddressesOf } = await import("#ssh/preflight/own-address.ts");
  const { gatherFacts } = await import("#ssh/install/preflight.ts");
  const { openRootShell } = await import("#ssh/shell/user-connection.ts");
  const { shell, problems } = await openRootShell(connection, undefined);
  const facts = await gatherFacts(shell, problems.length === 0);
  return privateAddressesOf(facts, connection.target.port).map((address) => ({ address, hostKey: connection.hostKey }));
}
