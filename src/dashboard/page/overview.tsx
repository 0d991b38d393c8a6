// Renders the start page: problems, rollouts, and a card for each node and service.

import type { VNode } from "preact";
import { formatBytes } from "../../cli/render/units.ts";
import type { ServiceView } from "../../contract/services.ts";
import { sortedByName, type Cluster, problemsOf } from "../model/cluster.ts";
import { problemTone, serviceStatus, type Status } from "../model/status.ts";
import { nowMs, usageStore } from "./live.ts";
import { NodeCards } from "./nodes.tsx";
import { Notices } from "./notices.tsx";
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
} from "./components.tsx";

const INITIAL_CARD_COUNT = 120;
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
      <h2>Nodes</h2>
      <NodeCards cluster={cluster} />
      <ServiceCards cluster={cluster}>
        <h2>Services</h2>
      </ServiceCards>
    </>
  );
}

function clusterStatus(cluster: Cluster): Status {
  if (cluster.problems === undefined) return ["warn", "run davit upgrade to see problems"];
  const [worstProblem] = problemsOf(cluster);
  return worstProblem === undefined
    ? ["good", "no problems"]
    : [problemTone(worstProblem), pluralize(cluster.problems.size, "problem")];
}

/** `children` is the heading. */
export function ServiceCards({ cluster, children }: { readonly cluster: Cluster } & WithChildren): VNode {
  const [filterInput, matchesFilter] = useFilter("Filter services");
  const services = sortedByName(cluster.services.values()).filter(({ id }) => !cluster.jobs.has(id));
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
        <p class="empty">
          There are no services. <a href={href("deploy")}>Deploy a Compose file</a>
        </p>
      ) : (
        visibleServices.length === 0 && <p class="empty">No service fits the filter.</p>
      )}
      <div class="grid">
        {visibleServices.map((service) => (
          <ServiceCard key={service.id} cluster={cluster} service={service} />
        ))}
      </div>
      {showMoreButton}
    </>
  );
}

/** Renders one service. Tasks on an unreachable node (`unseenSince` is set) do not count as running. */
function ServiceCard({ cluster, service }: { readonly cluster: Cluster; readonly service: ServiceView }): VNode {
  const { id, name, image, healthy, desired } = service;
  const status = serviceStatus(cluster, service);
  const usage = usageStore.value?.services.find((entry) => entry.id === id);
  const runningTasks = cluster.tasksByService
    .get(id)
    ?.filter((task) => task.state === "running" && task.unseenSince === undefined);
  const nodes = [...new Set(runningTasks?.flatMap(({ node }) => node ?? []))].sort();
  const { strategy, completedAt } = cluster.rollouts.get(id) ?? {};
  return (
    <a class={`card ${status[0]}`} href={href("services", name)}>
      <span class="row apart">
        <b>{name}</b>
        <Badge status={status} />
      </span>
      <span class="dim cut">
        <ImageName image={image} />
        {nodes.length > 0 && ` on ${nodes.length > 3 ? pluralize(nodes.length, "node") : nodes.join(", ")}`}
      </span>
      <span class="row">
        <Bar fraction={healthy / desired} />
        {healthy} of {pluralize(desired, "task")}
      </span>
      <span class="dim">
        {usage?.cpuCores !== undefined && `CPU ${percent(usage.cpuCores)} · `}
        {usage?.memoryBytes !== undefined && formatBytes(usage.memoryBytes)}
        {usage?.requestsPerSecond !== undefined && ` · ${Number(usage.requestsPerSecond.toPrecision(2))} requests/s`}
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
