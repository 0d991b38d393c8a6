// Compares the SSH addresses of a context with the hosts that run the cluster's coordinators now. Pure.

import type { CoordinatorHostView } from "#contract/cluster/standby.ts";

/** An address of a context, where it leads, and the keys ("type base64") that this machine knows for that host. */
export type SavedLogin = { readonly url: string; readonly address: string; readonly hostKeys: readonly string[] };

export type ContextChanges = {
  readonly missing: readonly CoordinatorHostView[];
  /** The addresses that certainly lead to other hosts. */
  readonly stale: readonly string[];
  /** An address that leads to a coordinator. The new ones get its user. */
  readonly model: string;
};

/** Returns undefined if no address is recognised, as behind a proxy or with a host key of another type. */
export function compareContext(
  logins: readonly SavedLogin[],
  hosts: readonly CoordinatorHostView[],
): ContextChanges | undefined {
  // Hosts that were cloned from one image share their key.
  const hasOwnKey = (host: CoordinatorHostView): boolean =>
    hosts.every((other) => other === host || other.hostKey !== host.hostKey);
  const leadsTo = ({ address, hostKeys }: SavedLogin, host: CoordinatorHostView): boolean =>
    address === host.address || (hasOwnKey(host) && hostKeys.includes(host.hostKey));
  const current = logins.filter((login) => hosts.some((host) => leadsTo(login, host)));
  const isOtherHost = ({ hostKeys }: SavedLogin): boolean =>
    hosts.every(
      ({ hostKey }) => !hostKeys.includes(hostKey) && hostKeys.some((key) => typeOf(key) === typeOf(hostKey)),
    );
  if (current[0] === undefined) return undefined;
  return {
    missing: hosts.filter((host) => !logins.some((login) => leadsTo(login, host))),
    stale: logins.filter((login) => !current.includes(login) && isOtherHost(login)).map(({ url }) => url),
    model: current[0].url,
  };
}

function typeOf(key: string): string | undefined {
  return key.split(" ")[0];
}
