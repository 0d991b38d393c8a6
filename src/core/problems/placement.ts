// Finds the services that run, but in the wrong places: not tied to their data, apart from what they need on their
// host, or with all replicas on one node. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { ingressLineOf } from "../facts/network/traefik-routes.ts";
import { findUnmetConstraint } from "../facts/nodes/node-constraints.ts";
import { brokenLinksOf, type HostLink, type Member, membersOf } from "../facts/stacks/companions.ts";
import {
  folderNodeNamesOf,
  hostFoldersOf,
  imageTiesOf,
  slotsOf,
  unpinnedLine,
  volumeNodesOf,
} from "../facts/volumes/host-folders.ts";
import type { Service } from "../model/records.ts";
import type { State, World } from "../model/world.ts";
import { singleNodeServices } from "../place/rebalance.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function placementProblems(world: World, nowMs: number): readonly ClusterProblem[] {
  if (world.state.node.size < 2) return [];
  const brokenLinks = Map.groupBy(brokenLinksOf(world), ({ from }) => from.service);
  return [
    ...membersOf(world.state).flatMap((member) => untiedProblem(world.state, member) ?? []),
    ...[...brokenLinks].flatMap(([service, links]) => [
      ...folderProblems(
        service,
        links.filter((link) => link.kind === "folder" && !isApartOnPurpose(link)),
      ),
      ...socketProblems(
        service,
        links.filter(({ kind }) => kind === "proxy" || kind === "socket"),
      ),
      ...gatewayProblems(
        service,
        links.filter((link) => link.kind === "gateway" && !isApartOnPurpose(link)),
      ),
    ]),
    ...singleNodeServices(world, nowMs)
      .filter(({ service, hasRoomElsewhere }) => hasRoomElsewhere && service.moves === undefined)
      .map(({ service }) =>
        createProblem(subjectOf("service", service), {
          kind: "service_on_one_node",
          severity: "warning",
          summary: "has all its replicas on one node",
          reason: "they would fail together, although other nodes have room",
          remedy: "To spread them now, run `davit rebalance`.",
        }),
      ),
  ];
}

/** Reports a service from an earlier release that nothing keeps with its folders. */
function untiedProblem(state: State, { service, spec }: Member): ClusterProblem | undefined {
  // The remedy would run a job without a schedule again. The deployment that runs it next ties it.
  if (service.job !== undefined && spec.job?.schedule === undefined) return undefined;
  const nodeNames = service.keepsHostTies === true ? [] : folderNodeNamesOf(state, service, spec);
  if (nodeNames.length === 0 || volumeNodesOf(state, spec.template).length > 0) return undefined;
  const allowedNodes = [...state.node.values()].filter(
    (node) => findUnmetConstraint(spec.template.placement, node, state.nodeStatus.get(node.id)) === undefined,
  );
  if (allowedNodes.length < 2) return undefined;
  const folders = [...hostFoldersOf(spec), ...imageTiesOf(state, service, spec.template)];
  const command = service.job === undefined ? `restart ${service.name}` : `update ${service.name} --force --detach`;
  return createProblem(subjectOf("service", service), {
    kind: "service_data_at_risk",
    severity: "warning",
    summary: "may start on another node without its data",
    reason: `it uses ${folders.map(({ path }) => path).join(", ")} on ${nodeNames.join(", ")}, and is from a release that did not keep services with their folders`,
    remedy: `To keep it there from now on, run \`davit service ${command}\`. If the data does not matter or all nodes share it, set ${unpinnedLine(folders)} instead.`,
  });
}

/** Replicas that write may spread, and so may writers that the user has placed, such as the members of a database. */
function isApartOnPurpose({ from, to, mount }: HostLink): boolean {
  const arePlaced = [from, to].every(({ spec }) => spec.template.placement.constraints.length > 0);
  return arePlaced || (mount?.readOnly === false && slotsOf(from.service).length > 1);
}

function namesOf(links: readonly HostLink[]): string {
  return [...new Set(links.map(({ to }) => to.service.name))].sort().join(", ");
}

function folderProblems(service: Service, links: readonly HostLink[]): readonly ClusterProblem[] {
  if (links.length === 0) return [];
  const mounts = links.flatMap(({ mount }) => mount ?? []);
  const details = {
    kind: "service_apart",
    severity: "warning",
    summary: `does not see the files of ${namesOf(links)}`,
    reason: `they run on different nodes, each with its own ${[...new Set(mounts.map(({ path }) => path))].join(", ")}`,
    remedy: `Bring the files to one node, and give these services the constraint node.hostname == THAT_NODE. If the data does not matter or all nodes share it, set ${unpinnedLine(mounts)}.`,
  } as const;
  return [createProblem(subjectOf("service", service), details, "folder")];
}

function gatewayProblems(service: Service, links: readonly HostLink[]): readonly ClusterProblem[] {
  if (links.length === 0) return [];
  const details = {
    kind: "service_apart",
    severity: "warning",
    summary: `cannot reach ${namesOf(links)} through host-gateway`,
    reason: "that address leads only to a task's own node",
    remedy: `Give these services the same node.hostname constraint, or run ${namesOf(links)} on every node with deploy.mode: global.`,
  } as const;
  return [createProblem(subjectOf("service", service), details, "gateway")];
}

function socketProblems(service: Service, links: readonly HostLink[]): readonly ClusterProblem[] {
  if (links.length === 0) return [];
  const routes = links.flatMap(({ to: { spec } }) => {
    const line = ingressLineOf(spec.template.container.labels);
    return line === undefined ? [] : `for ${spec.name}, ${line}`;
  });
  const remedy =
    routes.length > 0
      ? `Replace Traefik with the built-in ingress, which reaches all nodes: ${routes.join("; ")}.`
      : links[0]?.kind === "proxy"
        ? "Replace the proxy with routes in x-davit.ingress, which reach all nodes."
        : "Run it on every node with deploy.mode: global, or give these services the same node.hostname constraint.";
  const details = {
    kind: "service_apart",
    severity: "warning",
    summary: `cannot see ${namesOf(links)}`,
    reason: "Docker's socket shows only the containers of one node",
    remedy: `${remedy} If it need not see them, set ${unpinnedLine(links.flatMap(({ mount }) => mount ?? []))}.`,
  } as const;
  return [createProblem(subjectOf("service", service), details, "socket")];
}
