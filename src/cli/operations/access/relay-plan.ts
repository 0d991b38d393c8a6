// Decides through which hosts a token of `davit token create --ssh` reaches the API, and warns of what its pipeline
// will lack. Only the user's machine knows the hosts' public addresses, so the candidates are those of its context. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatAddress, isLoopback, type SshTarget } from "#ssh/base/target.ts";

export type RelayCandidate = {
  readonly login: SshTarget;
  /** Undefined if the host is no node of this cluster. */
  readonly nodeName: string | undefined;
  readonly isCoordinatorRunning: boolean;
  /** The coordinator's `--listen`, if it has one. */
  readonly listen: string | undefined;
  /** The user reaches it through a jump host or a ProxyCommand. */
  readonly isIndirect: boolean;
};

export type RelayPlan<Host> = { readonly hosts: readonly Host[]; readonly warnings: readonly string[] };

/** `failures` say why other addresses could not be inspected. Throws `unavailable` if no host is left. */
export function planRelays<Host extends RelayCandidate>(
  candidates: readonly Host[],
  failures: readonly string[],
  { primary, standby }: Pick<StandbyView, "primary" | "standby">,
): RelayPlan<Host> {
  const hosts = candidates.filter((host) => problemOf(host) === undefined);
  const problems = [...failures, ...candidates.flatMap((host) => problemOf(host) ?? [])];
  if (hosts.length === 0)
    throw new DavitError("unavailable", "cannot create a token with --ssh: no coordinator can take its key", {
      details: problems.map((message) => ({ message })),
      hint: "solve these problems, or set up a key by hand: see `davit help security`",
    });
  const missing = [primary, standby].filter(
    (name) => name !== undefined && !hosts.some(({ nodeName }) => nodeName === name),
  );
  const hidden = hosts.filter(({ isIndirect, login }) => isIndirect || isLoopback(login.host));
  return {
    hosts,
    warnings: [
      ...problems,
      ...missing.map(
        (name) =>
          `the secret lacks the coordinator on ${name}, so it fails while the other one is down. Once both run, save their addresses with \`davit init USER@HOST USER@HOST\`, then revoke the token and create it again`,
      ),
      ...hidden.map(
        ({ login }) =>
          `you reach ${formatAddress(login)} locally or through another host, so a runner needs its own way there in ~/.ssh/config`,
      ),
    ],
  };
}

function problemOf({ login, nodeName, isCoordinatorRunning, listen }: RelayCandidate): string | undefined {
  const host = formatAddress(login);
  if (nodeName === undefined) return `${host} is not a node of this cluster`;
  if (!isCoordinatorRunning) return `no coordinator runs on ${host}`;
  return listen === "off" ? `the coordinator on ${host} takes no tokens, because it has --listen off` : undefined;
}
