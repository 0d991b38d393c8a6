// Defines the options of davit's Docker bridge network for each Docker version. The options turn off Docker's
// masquerading, and Docker's filtering of traffic between nodes. davit's own rules do both, in the same way on all
// nodes.

const MASQUERADE = "com.docker.network.bridge.enable_ip_masquerade";
export const MTU_OPTION = "com.docker.network.driver.mtu";
const GATEWAY_MODE = "com.docker.network.bridge.gateway_mode_ipv4";
/**
 * From this major version on, Docker drops packets for containers if they arrive on an interface other than the bridge.
 * The bridge's gateway mode can allow such packets.
 */
const FIRST_DOCKER_MAJOR_WITH_FILTERING = 28;

/** Returns the bridge options for a Docker version ("20.10.24+dfsg1") and an MTU. */
export function bridgeOptions(name: string, engineVersion: string, mtu: number): Readonly<Record<string, string>> {
  const major = Number.parseInt(engineVersion, 10);
  return {
    "com.docker.network.bridge.name": name,
    // Source addresses are preserved between nodes. davit's rules masquerade traffic that leaves the cluster.
    [MASQUERADE]: "false",
    [MTU_OPTION]: String(mtu),
    ...(major >= FIRST_DOCKER_MAJOR_WITH_FILTERING ? { [GATEWAY_MODE]: "nat-unprotected" } : {}),
  };
}

export type BridgeMismatch = {
  readonly reason: string;
  /** True if davit's firewall rules compensate for the mismatch, so that containers can stay on the bridge. */
  readonly isTolerable: boolean;
};

/**
 * Checks an existing bridge for options that block traffic between nodes. Returns undefined if there are none. A
 * different MTU does not count.
 */
export function findBridgeMismatch(
  actual: Readonly<Record<string, string>>,
  expected: Readonly<Record<string, string>>,
): BridgeMismatch | undefined {
  const differing = [MASQUERADE, GATEWAY_MODE].filter((option) => actual[option] !== expected[option]);
  if (differing.length === 0) return undefined;
  return {
    reason: differing.map((option) => `${option.split(".").at(-1)} is ${actual[option] ?? "not set"}`).join(", "),
    isTolerable: !differing.includes(MASQUERADE),
  };
}
