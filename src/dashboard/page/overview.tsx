// Renders the start page: problems, rollouts, and a card for each node and service.

import type { VNode } from "preact";
import { bytes } from "../../cli/render/units.ts";
import type { ServiceView } from "../../contract/services.ts";
import { byName, type Cluster, problemsOf } from "../model/cluster.ts";
import { problemTone, serviceStatus, type Status } from "../model/status.ts";
import { nowMs, usageStore } from "./live.ts";
import { NodeCards } from "./nodes.tsx";
import { Notices } from "./notices.tsx";
import {
  Badge,
  Bar,
  count,
  Heading,
  href,
  ImageName,
  type PageProps,
  type Parent,
  percent,
  useFilter,
  useFirst,
  When,
} from "./parts.tsx";

const FIRST_CARDS = 120;
/** How long a card mentions the service's last update. */
const RECENT_MS = 3_600_000;

export function Overview({ cluster }: PageProps): VNode {
  return (
    <>
      <Heading title="Overview" status={clusterStatus(cluster)}>
        <span class="dim">
          {count(cluster.nodes.size, "node")} · {count(cluster.services.size - cluster.jobs.size, "service")} ·{" "}
          {count(cluster.tasks.size, "task")}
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
  const [worst] = problemsOf(cluster);
  return worst === undefined ? ["good", "no problems"] : [problemTone(worst), count(cluster.problems.size, "problem")];
}

/** `children` is the heading. */
export function ServiceCards({ cluster, children }: { readonly cluster: Cluster } & Parent): VNode {
  const [field, fits] = useFilter("Filter services");
  const services = byName(cluster.services.values()).filter(({ id }) => !cluster.jobs.has(id));
  const [shown, more] = useFirst(
    services.filter((each) => fits(`${each.name} ${each.image} ${serviceStatus(cluster, each)[1]}`)),
    FIRST_CARDS,
  );
  return (
    <>
      <div class="row section">
        {children}
        {field}
      </div>
      {services.length === 0 ? (
        <p class="empty">
          There are no services. <a href={href("deploy")}>Deploy a Compose file</a>
        </p>
      ) : (
        shown.length === 0 && <p class="empty">No service fits the filter.</p>
      )}
      <div class="grid">
        {shown.map((service) => (
          <ServiceCard key={service.id} cluster={cluster} service={service} />
        ))}
      </div>
      {more}
    </>
  );
}

function ServiceCard({ cluster, service }: { readonly cluster: Cluster; readonly service: ServiceView }): VNode {
  const { id, name, image, healthy, desired } = service;
  const status = serviceStatus(cluster, service);
  const used = usageStore.value?.services.find((each) => each.id === id);
  const running = cluster.tasksOf.get(id)?.filter((task) => task.state === "running" && task.unseenSince === undefined);
  const nodes = [...new Set(running?.flatMap(({ node }) => node ?? []))].sort();
  const { strategy, completedAt } = cluster.rollouts.get(id) ?? {};
  return (
    <a class={`card ${status[0]}`} href={href("services", name)}>
      <span class="row apart">
        <b>{name}</b>
        <Badge status={status} />
      </span>
      <span class="dim cut">
        <ImageName image={image} />
        {nodes.length > 0 && ` on ${nodes.length > 3 ? count(nodes.length, "node") : nodes.join(", ")}`}
      </span>
      <span class="row">
        <Bar fraction={healthy / desired} />
        {healthy} of {count(desired, "task")}
      </span>
      <span class="dim">
        {used?.cpuCores !== undefined && `CPU ${percent(used.cpuCores)} · `}
        {used?.memoryBytes !== undefined && bytes(used.memoryBytes)}
        {used?.requestsPerSecond !== undefined && ` · ${Number(used.requestsPerSecond.toPrecision(2))} requests/s`}
      </span>
      {status[1] === "waiting" && <span>{service.waiting[0]}</span>}
      {completedAt !== undefined && nowMs() - Date.parse(completedAt) < RECENT_MS && (
        <span>
          {strategy === "rollback" ? "Rolled back" : "Updated"} <When at={completedAt} />
        </span>
      )}
    </a>
  );
}
