// Decides for `davit init --from` whether the hosts may be used, and which takes the place of each old node. Pure.

import { formatAge } from "#client/units.ts";
import type { RebuildView } from "#contract/cluster/backups.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { describeItem } from "#core/facts/cluster/rebuild.ts";
import { parseConstraint } from "#core/facts/nodes/constraint.ts";
import { parseRepository } from "#core/model/volumes/backup-repository.ts";
import {
  chooseSuccessors,
  type NewHost,
  type RebuildNeeds,
  servicesWithoutHost,
  type Successors,
} from "#core/restore/rebuild/successors.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { nodeNameOf, type Plan } from "./plan.ts";

export type RebuildPlan = { readonly successors: Successors; readonly text: string };

/** Only a cluster that an interrupted run has begun may be on the hosts: an empty one, or a rebuild. */
export function findRebuildProblems(
  { hosts, cluster, primary, joining }: Plan,
  repository: string,
): readonly ErrorDetail[] {
  const hint = "a rebuild needs fresh hosts";
  const place = parseRepository(repository);
  const oldIds = cluster?.rebuild?.oldNodes.map(({ id }) => id) ?? [];
  const oldHosts = joining.filter(({ facts }) =>
    oldIds.includes(parseNodeFile(facts.davitInstallation.nodeFileText)?.nodeId ?? ""),
  );
  const isInUse = cluster !== undefined && cluster.rebuild === undefined && !cluster.isEmpty;
  return [
    ...(isInUse ? [{ where: primary.target, message: "it has a cluster", hint }] : []),
    ...oldHosts.map(({ target }) => ({ where: target, message: "it is a node of the old cluster", hint })),
    ...(place?.kind === "node" && nodeNameOf(primary, cluster) !== place.node
      ? [
          {
            where: hosts[0]?.target ?? "",
            message: `the backups are on ${place.node}, but this host has another name`,
            hint: `list the host with ${place.path} first, and write ${nodeNameOf(primary, cluster)}:${place.path} with its name`,
          },
        ]
      : []),
  ];
}

/** Throws if the hosts cannot hold the data. */
export function planRebuild(view: RebuildView, hosts: readonly NewHost[], nowMs: number): RebuildPlan {
  const needs = needsOf(view);
  const earlier = view.oldNodes.flatMap(({ name, successor }) =>
    successor === undefined ? [] : [[name, successor] as const],
  );
  const successors = earlier.length > 0 ? new Map(earlier) : chooseSuccessors(needs, hosts);
  if (typeof successors === "string")
    throw new DavitError("preflight_failed", `cannot rebuild the cluster on these hosts: ${successors}`, {
      hint: "name further or larger hosts, and run the command again",
    });
  const places = [...Map.groupBy(view.oldNodes, ({ name }) => successors.get(name))].map(
    ([host, old]) => `${old.map(({ name }) => name).join(", ")} → ${host}`,
  );
  const bytes = view.items.reduce((sum, item) => sum + item.bytes, 0);
  const leftOut = view.items.filter(({ state }) => state === "left_out");
  const lines = [
    `Backup of ${view.backupAt.slice(0, 16).replace("T", " ")} UTC (${formatAge(view.backupAt, nowMs)} ago), ${formatBytes(bytes)}. ${places.join("; ")}`,
    ...leftOut.map(
      (item) =>
        `warning: ${describeItem(item)} is not in the backup (${item.reason}), so ${item.services.join(" and ") || "its service"} may have to wait`,
    ),
    ...servicesWithoutHost(needs, hosts, successors).map(
      (name) =>
        `warning: ${name} will wait, because no host with its data meets its constraints. Change them in its Compose file, and deploy`,
    ),
    ...view.notes.map((note) => `note: ${note}`),
  ];
  return { successors, text: lines.map(toSingleLine).join("\n") };
}

function needsOf({ oldNodes, items, services }: RebuildView): RebuildNeeds {
  return {
    oldNodes: oldNodes.map(({ id: _id, ...old }) => old),
    items,
    services: services.map(({ constraints, ...service }) => ({
      ...service,
      constraints: constraints
        .map(parseConstraint)
        .flatMap((parsed) => ("constraint" in parsed ? parsed.constraint : [])),
    })),
  };
}
