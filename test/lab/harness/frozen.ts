// Waits until the kernel of a lab host has frozen a service's task.

import { type Cluster, waitUntil } from "./cluster.ts";

const TIMEOUT_MS = 120_000;

/** Resolves with the node of the frozen task. The agent keeps the path of each frozen cgroup in /run/davit/frozen. */
export async function untilFrozen({ lab, nodes }: Cluster, service: string): Promise<string> {
  let frozenOn: string | undefined;
  await waitUntil(`a task of ${service} is frozen`, TIMEOUT_MS, async () => {
    for (const node of nodes) {
      const ids = (await lab.on(node, "ls /run/davit/frozen")).split("\n").filter((id) => id !== "");
      const containers = ids.length === 0 ? [] : await lab.containers(node, `davit.service=${service}`);
      for (const { Id } of containers.filter((container) => ids.includes(container.Id))) {
        const { stdout } = await lab.shell(node, `xargs cat </run/davit/frozen/${Id}`);
        if (/^(FROZEN|1)$/m.test(stdout)) frozenOn = node;
      }
    }
    if (frozenOn === undefined) await Bun.sleep(500);
    return frozenOn !== undefined;
  });
  return frozenOn ?? "";
}
