// Shows the plan of `davit init`, before its one question. Pure.

import { formatAddress } from "#ssh/base/target.ts";
import { renderTable } from "../../render/table.ts";
import { type Host, newKeysOf, nodeNameOf, nodeOf, type Plan } from "./plan.ts";

export function renderPlan(plan: Plan, width?: number): string {
  const { hosts, cluster, primary, joining, newStandby, addresses } = plan;
  const rows = hosts.map((host) => {
    const name = nodeNameOf(host, cluster);
    const isStandby = host === newStandby || name === cluster?.roles.standby;
    const steps = [
      host === primary && cluster === undefined && "install the coordinator",
      joining.includes(host) && (host.facts.docker.installed ? "join" : "install Docker, join"),
      !joining.includes(host) && addresses.has(host.target) && "change its address",
      host === newStandby && "install the standby",
    ];
    const role = isStandby ? "standby, node" : host === primary ? "coordinator, node" : "node";
    return [
      host.target,
      addressOf(host, plan),
      name,
      role,
      steps.filter((step) => step !== false).join(", ") || "nothing",
    ];
  });
  const dispensable = hosts.every((host) => host.target.split("@").at(-1) === addressOf(host, plan))
    ? ["CLUSTER ADDRESS"]
    : [];
  const lines = [renderTable(["HOST", "CLUSTER ADDRESS", "NAME", "ROLE", "TO DO"], rows, width, dispensable), ""];
  const keys = newKeysOf(plan);
  if (keys.length > 0)
    lines.push(
      `These host keys are new, and are added to ${[...new Set(keys.map(({ file }) => file))].join(" and ")}.`,
      "To check one, run this on its host: `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub`",
      renderTable(
        ["HOST", "KEY TYPE", "FINGERPRINT"],
        keys.map(({ host, type, fingerprint }) => [host, type, fingerprint]),
        width,
      ),
      "",
    );
  if (newStandby !== undefined)
    lines.push(`As the standby, ${nodeNameOf(newStandby, cluster)} gets all keys of the cluster.`);
  else if (cluster?.roles.standby === undefined)
    lines.push(
      `There is no standby: while ${nodeNameOf(primary, cluster)} is down, containers on other hosts run on, but nothing can change or move.`,
    );
  return lines.join("\n");
}

function addressOf(host: Host, { addresses, cluster }: Plan): string {
  const chosen = addresses.get(host.target);
  return chosen === undefined ? (nodeOf(host, cluster)?.address ?? formatAddress(host.login)) : formatAddress(chosen);
}
