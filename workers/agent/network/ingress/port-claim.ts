// Decides whether the ingress may take ports 80 and 443. A free port proves little: the owner's web server may be
// restarting, or be later at boot. So a program that was found there keeps its claim until the owner ends it, by
// the node's label or by turning off the program's systemd unit for good. Pure.

import type { NetworkView } from "#ports/node-network.ts";

export const PROXY_PORTS = [80, 443] as const;

/** Finds a service of the system in /proc/PID/cgroup, with either version of cgroups. */
const SYSTEM_SERVICE = /^\d+:(?:name=systemd)?:.*\/system\.slice\/(?:[^/\n]+\.slice\/)*([^/\n]+\.service)$/m;

/** `process` is like "nginx (pid 7)". `cgroup` is undefined if the process could not be found. */
export type PortHolder = { readonly port: number; readonly process: string; readonly cgroup: string | undefined };

/** `unit` is the program's systemd service, if it has one. */
export type PortClaim = { readonly reason: string; readonly unit: string | undefined };

export type PortDecision = {
  /** Why the proxy must not start. */
  readonly obstacle: string | undefined;
  /** To be stored, and passed to the next decision. */
  readonly claim: PortClaim | undefined;
};

export function decidePorts(
  holders: readonly PortHolder[],
  earlierClaim: PortClaim | undefined,
  view: NetworkView,
): PortDecision {
  const foreign = holders.find((holder) => isForeign(holder, view));
  const newClaim = foreign && {
    reason: `port ${foreign.port} is kept free for ${foreign.process.replace(/ \(pid \d+\)$/, "")}, which had it`,
    unit: SYSTEM_SERVICE.exec(foreign.cgroup ?? "")?.[1],
  };
  const claim = view.node.ingress === "on" ? undefined : (newClaim ?? earlierClaim);
  return { obstacle: holders.length > 0 ? describeHolders(holders) : claim?.reason, claim };
}

/** Whether a unit has stopped, and systemd will not start it again. `properties` is the output of `systemctl show`. */
export function isTurnedOff(properties: string): boolean {
  return (
    /^ActiveState=(inactive|failed)$/m.test(properties) &&
    /^(UnitFileState=(disabled|masked)|LoadState=not-found)$/m.test(properties) &&
    !/^(Job|TriggeredBy)=./m.test(properties)
  );
}

export function describeHolders(holders: readonly PortHolder[]): string {
  return holders.map(({ port, process }) => `port ${port} is taken by ${process}`).join(", ");
}

/** davit's own processes get no claim. Nor do its tasks, such as a proxy that a deployment replaces by routes. */
function isForeign({ port, cgroup }: PortHolder, { tasks }: NetworkView): boolean {
  if (cgroup === undefined || /\/davit-(agent|ingress)\.service/.test(cgroup)) return false;
  const isInContainer = /[0-9a-f]{64}/.test(cgroup);
  return !tasks.some(
    ({ hostPorts, container }) =>
      hostPorts.some(({ published, protocol }) => published === port && protocol === "tcp") ||
      (isInContainer && container.networkMode === "host"),
  );
}
