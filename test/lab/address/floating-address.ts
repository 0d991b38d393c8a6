// Deploys examples/floating-address in a lab, and finds out which hosts have the address.

import { join } from "node:path";
import type { Cluster } from "../harness/cluster.ts";
import { exampleBuilder } from "../harness/images/example-builder.ts";
import type { Lab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

export const FLOATING_EXAMPLE = join(import.meta.dirname, "../../../examples/floating-address");

/** The lab gives this address to no host. */
export function floatingAddress(lab: Lab): string {
  return lab.gateway.replace(/\d+$/, "252");
}

export async function deployFloatingAddress({ lab, coordinator }: Cluster): Promise<void> {
  const env = { ...(await exampleBuilder(lab, "n1", FLOATING_EXAMPLE)), ADDRESS: floatingAddress(lab) };
  await coordinator.must(["deploy", "--build"], { cwd: FLOATING_EXAMPLE, env, timeoutMs: 600_000 });
}

export async function findHolders({ lab, nodes }: Cluster): Promise<readonly string[]> {
  const holders: string[] = [];
  for (const host of nodes.filter((node) => lab.isOn(node))) {
    const lines = await runOrThrow([...lab.networkOf(host), "ip", "address", "show", "to", floatingAddress(lab)]);
    if (lines.trim() !== "") holders.push(host);
  }
  return holders;
}
