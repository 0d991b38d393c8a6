// Describes hosts as `davit init` finds them, and plans for them.

import {
  findProblems,
  type FoundCluster,
  type Host,
  type InitRequest,
  type Plan,
  planInit,
} from "#cli/commands/init/plan.ts";
import { invariant } from "#core/base/invariant.ts";
import { CLUSTER, factsOf } from "#test/ssh/host-facts.ts";

const FINISHED: FoundCluster = {
  clusterId: CLUSTER,
  version: "0.4.0",
  addressPool: "10.210.0.0/16",
  nodes: ["a", "b", "c"].map((name) => ({ id: name, name, address: name, presence: "ready" })),
  roles: { primary: "a", standby: "b" },
};

export function bare(name: string, facts: Readonly<Record<string, string>> = {}): Host {
  return {
    target: name,
    login: { user: "admin", host: name, port: 22 },
    hasPrivateLogin: false,
    hasJumpHost: false,
    hostKey: `ssh-ed25519 ${name}`,
    url: `ssh://${name}`,
    facts: factsOf({ hostname: name, ...facts }),
    // This machine's clock is an hour off, which does not matter.
    clock: { aheadMs: 3_600_000, uncertaintyMs: 10 },
    newKeys: [],
    sudoPassword: undefined,
    options: {},
    hasCoordinator: false,
    cluster: undefined,
  };
}

export function node(name: string, changes?: Partial<FoundCluster>): Host {
  const host = bare(name, { node: JSON.stringify({ clusterId: CLUSTER, nodeId: name, nodeName: name }) });
  return changes === undefined ? host : { ...host, hasCoordinator: true, cluster: { ...FINISHED, ...changes } };
}

export function planOf(
  hosts: readonly Host[],
  changes: Partial<InitRequest> = {},
): Plan & { readonly problems: string } {
  const targets = hosts.map(({ target }) => target);
  const request: InitRequest = {
    options: {},
    targets,
    noStandby: false,
    version: "0.4.0",
    architectures: ["x64"],
    ...changes,
  };
  const plan = planInit(hosts, request);
  invariant(plan !== undefined, "there is no host");
  const lines = findProblems(plan, request).map(({ where, message, hint }) => `${where}: ${message}; ${hint}`);
  return { ...plan, problems: lines.join("\n") };
}
