// Renders the start page: problems, rollouts, and a card for each node and service.

import type { VNode } from "preact";
import { expectedTaskCount, hasOnlyCompletedTasks } from "#client/task-counts.ts";
import type { IngressRouteView } from "#contract/network/ingress.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type Cluster, problemsOf } from "../../model/cluster.ts";
import { displayName, groupServices, stackStatus } from "../../model/stacks.ts";
import { problemTone, serviceStatus, type Status } from "../../model/status.ts";
import {
  Badge,
  Bar,
  pluralize,
  Heading,
  href,
  ImageName,
  type PageProps,
  type WithChildren,
  percent,
  useFilter,
  useShowMore,
  RelativeTime,
} from "../components/components.tsx";
import { DataWithoutBackup } from "../components/data-without-backup.tsx";
import { NodeCards } from "../components/node-cards.tsx";
import { Notices } from "../components/notices.tsx";
import { RouteLinks, useRoutes } from "../components/routes.tsx";
import { mayDeploy, nowMs, usageStore } from "../data/live.ts";

const INITIAL_CARD_COUNT = 120;
const MAX_ROUTES_ON_CARD = 2;
/** A service's card mentions its last update for this long after the update has completed. */
const RECENT_UPDATE_MS = 3_600_000;

export function Overview({ cluster }: PageProps): VNode {
  return (
    <>
      <Heading title="Overview" status={clusterStatus(cluster)}>
        <span class="dim">
          {pluralize(cluster.nodes.size, "node")} · {pluralize(cluster.services.size - cluster.jobs.size, "service")} ·{" "}
          {pluralize(cluster.tasks.size, "task")}
        </span>
      </Heading>
      <Notices cluster={cluster} />
      <DataWithoutBackup cluster={cluster} />
      <h2>Nodes</h2>
      <NodeCards cluster={cluster} />
      <ServiceCards cluster={cluster}>
        <h2>Services</h2>
      </ServiceCards>
    </>
  );
}

function clusterStatus(cluster: Cluster): Status {
  const [worstProblem] = problemsOf(cluster);
  return worstProblem === undefined
    ? ["good", "no problems"]
    : [problemTone(worstProblem), pluralize(cluster.problems.size, "problem")];
}

/** Renders the services in groups, one for each stack. `children` is the heading. */
export function ServiceCards({ cluster, children }: { readonly cluster: Cluster } & WithChildren): VNode {
  const [filterInput, matchesFilter] = useFilter("Filter services");
  const { value: routes = [] } = useRoutes(cluster);
  const groups = groupServices(cluster.services.values());
  const services = groups.flatMap((group) => group.services).filter(({ id }) => !cluster.jobs.has(id));
  const [visibleServices, showMoreButton] = useShowMore(
    services.filter((service) =>
      matchesFilter(`${service.name} ${service.image} ${serviceStatus(cluster, service)[1]}`),
    ),
    INITIAL_CARD_COUNT,
  );
  return (
    <>
      <div class="row section">
        {children}
        {filterInput}
      </div>
      {services.length === 0 ? (
        <p class="empty">There are no services. {mayDeploy() && <a href={href("deploy")}>Deploy a Compose file</a>}</p>
      ) : (
        visibleServices.length === 0 && <p class="empty">No service fits the filter.</p>
      )}
      {groups.map(({ kind, name, services: members }) => {
        const visibleMembers = members.filter((service) => visibleServices.includes(service));
        const hasOnlyJobs = kind === "stack" && members.every(({ id }) => cluster.jobs.has(id));
        return (
          (visibleMembers.length > 0 || (hasOnlyJobs && matchesFilter(name))) && (
            <section key={name} class="group" aria-label={kind === "stack" ? `Stack ${name}` : name}>
              <p class="row">
                <span class="title">{kind === "stack" ? <a href={href("stacks", name)}>Stack {name}</a> : name}</span>
                <Badge status={stackStatus(cluster, members)} />
              </p>
              <ServiceGrid cluster={cluster} services={visibleMembers} routes={routes} />
            </section>
          )
        );
      })}
      {showMoreButton}
    </>
  );
}

type ServiceGridProps = {
  readonly cluster: Cluster;
  readonly services: readonly ServiceView[];
  readonly routes: readonly IngressRouteView[];
};

export function ServiceGrid({ cluster, services, routes }: ServiceGridProps): VNode {
  const routesByService = Map.groupBy(routes, ({ service }) => service);
  return (
    <div class="grid">
      {services.map((service) => (
        <div key={service.id} class={`card ${serviceStatus(cluster, service)[0]}`}>
          <ServiceSummary cluster={cluster} service={service} />
          <RouteLinks routes={routesByService.get(service.name) ?? []} limit={MAX_ROUTES_ON_CARD} />
        </div>
      ))}
    </div>
  );
}

/** Renders one service. Tasks on an unreachable node (`unseenSince` is set) do not count as running. */
function ServiceSummary({ cluster, service }: { readonly cluster: Cluster; readonly service: ServiceView }): VNode {
  const { id, name, image, healthy } = service;
  const expected = expectedTaskCount(service);
  const status = serviceStatus(cluster, service);
  const usage = usageStore.value?.services.find((entry) => entry.id === id);
  const runningTasks = cluster.tasksByService
    .get(id)
    ?.filter((task) => task.state === "running" && task.unseenSince === undefined);
  const nodes = [...new Set(runningTasks?.flatMap(({ node }) => node ?? []))].sort();
  const { strategy, completedAt } = cluster.rollouts.get(id) ?? {};
  return (
    <a class="summary" href={href("services", name)}>
      <span class="row space-between">
        <b>{displayName(service)}</b>
        <Badge status={status} />
      </span>
      <span class="dim truncate">
        <ImageName image={image} />
        {nodes.length > 0 && ` on ${nodes.length > 3 ? pluralize(nodes.length, "node") : nodes.join(", ")}`}
      </span>
      {!hasOnlyCompletedTasks(service) && (
        <span class="row">
          <Bar fraction={healthy / expected} />
          {healthy} of {pluralize(expected, "task")}
        </span>
      )}
      <span class="dim">
        {usage?.cpuCores !== undefined && `CPU ${percent(usage.cpuCores)} · `}
        {usage?.memoryBytes !== undefined && formatBytes(usage.memoryBytes)}
        {usage?.requestsPerSecond !== undefined &&
          ` · ${Number(usage.requestsPerSecond.toPrecision(2))}\u00a0requests/s`}
      </span>
      {status[1] === "waiting" && <span>{service.waiting[0]}</span>}
      {completedAt !== undefined && nowMs() - Date.parse(completedAt) < RECENT_UPDATE_MS && (
        <span>
          {strategy === "rollback" ? "Rolled back" : "Updated"} <RelativeTime at={completedAt} />
        </span>
      )}
    </a>
  );
}
