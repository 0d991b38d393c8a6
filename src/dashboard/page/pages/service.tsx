// Renders the page of one service: its problems, its actions, and tabs for tasks and graphs, logs, versions, placement
// and settings.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { expectedTaskCount, hasOnlyCompletedTasks } from "#client/task-counts.ts";
import { shortImage } from "#client/units.ts";
import type { VersionHistoryView } from "#contract/services/rollouts.ts";
import type { ServiceDetailView, ServiceView } from "#contract/services/services.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { Cluster } from "../../model/cluster.ts";
import { serviceSettings } from "../../model/service-settings.ts";
import { displayName } from "../../model/stacks.ts";
import { serviceStatus } from "../../model/status.ts";
import {
  actorName,
  Badge,
  DefinitionList,
  Heading,
  href,
  Link,
  NotFound,
  type PageProps,
  Tabs,
  LoadingOrFailure,
  RelativeTime,
} from "../components/components.tsx";
import { DialogActionButton } from "../components/dialog.tsx";
import { VersionDiff } from "../components/differences.tsx";
import { Graphs, Logs } from "../components/lazy-components.ts";
import { Notices } from "../components/notices.tsx";
import { RouteLinks } from "../components/routes.tsx";
import {
  changeCommand,
  changeEnvironment,
  changeImage,
  setMaintenance,
  restart,
  rollBack,
  scale,
  undoUpdate,
  ServiceDetailLoader,
} from "../components/service-changes.tsx";
import { Table } from "../components/table.tsx";
import { mayChange, useQuery } from "../data/live.ts";
import { NodeButtons } from "./nodes.tsx";
import { ServiceCards } from "./overview.tsx";
import { TaskTable } from "./tasks.tsx";

type ServiceProps = { readonly cluster: Cluster; readonly service: ServiceView };

const TABS: Readonly<Record<string, (props: ServiceProps) => VNode>> = {
  Tasks: TasksAndGraphs,
  Logs: (props) => (
    <>
      <EndedTasksSection {...props} />
      <Logs resource="services" id={props.service.id} />
    </>
  ),
  Versions,
  Placement,
  Settings,
};

export function ServicePage({ cluster, name, tab }: PageProps): VNode {
  if (name === "")
    return (
      <ServiceCards cluster={cluster}>
        <h1>Services</h1>
      </ServiceCards>
    );
  const service = [...cluster.services.values()].find((candidate) => candidate.name === name);
  if (service === undefined) return <NotFound description={`service ${name}`} logsOf={name} />;
  const [title, Tab] = Object.entries(TABS).find(([candidate]) => candidate.toLowerCase() === tab) ?? [
    "Tasks",
    TasksAndGraphs,
  ];
  return (
    <>
      <ServiceHeader cluster={cluster} service={service} />
      <Notices cluster={cluster} page={cluster.jobs.has(service.id) ? "jobs" : "services"} name={name} />
      <Tabs path={["services", name]} tabs={Object.keys(TABS)} tab={title.toLowerCase()} />
      <Tab cluster={cluster} service={service} />
    </>
  );
}

function ServiceHeader({ cluster, service }: ServiceProps): VNode {
  const { id, name, mode, ports } = service;
  const routes = useQuery("GET /v1/ingress", {}, service.index).value?.filter((route) => route.service === name) ?? [];
  const isInMaintenance = service.maintenance === true;
  const rollout = cluster.rollouts.get(id);
  const isJob = cluster.jobs.has(id);
  const actions = [
    changeImage(service),
    changeEnvironment(service),
    mode.kind === "replicated" && scale(service, mode.replicas),
    !isJob && restart(service),
    undoUpdate(service),
    routes.length > 0 && setMaintenance(service, !isInMaintenance),
  ];
  return (
    <>
      <Heading title={displayName(service)} status={isJob ? ["quiet", "job"] : serviceStatus(cluster, service)}>
        {isJob && (
          <a class="button" href={href("jobs", name)}>
            Runs
          </a>
        )}
        {mayChange(service) && actions.map((action) => action && <DialogActionButton action={action} />)}
      </Heading>
      <DefinitionList
        properties={{
          Stack: displayName(service) === name && service.stack && <Link page="stacks" name={service.stack} />,
          "Function's service": displayName(service) !== name && name,
          Image: !isServerlessFunction(service) && shortImage(service.image),
          Version: service.version,
          Healthy:
            !isJob &&
            !hasOnlyCompletedTasks(service) &&
            `${service.healthy} of ${expectedTaskCount(service)}${mode.kind === "global" ? ", one on each node" : ""}`,
          Ports: ports
            .map(
              ({ published: { from, to }, target, protocol }) =>
                `${from === to ? from : `${from}–${to}`} → ${target}/${protocol}`,
            )
            .join(", "),
          Routes: routes.length > 0 && <RouteLinks routes={routes} />,
          "Last update": rollout?.isUnderWay === false && (
            <>
              <RelativeTime at={rollout.completedAt ?? rollout.startedAt} />: {describeOutcome(rollout)}
            </>
          ),
        }}
      />
      {isInMaintenance && <p class="notice warn">Visitors get the maintenance page.</p>}
    </>
  );
}

/**
 * Describes a rollout's result. The state "watching" means that all tasks are updated and are being monitored for
 * failures.
 */
function describeOutcome({ state, message }: { readonly state: string; readonly message: string }): string {
  return state === "watching" ? `done; ${message}` : message;
}

function TasksAndGraphs({ cluster, service }: ServiceProps): VNode {
  return (
    <>
      <TaskTable tasks={cluster.tasksByService.get(service.id) ?? []} />
      <EndedTasksSection cluster={cluster} service={service} />
      <Graphs kind="service" id={service.id} />
    </>
  );
}

function EndedTasksSection(props: ServiceProps): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>Ended tasks and their logs</summary>
      {isOpen && <EndedTasks {...props} />}
    </details>
  );
}

function EndedTasks({ cluster, service }: ServiceProps): VNode {
  const currentTaskIds = cluster.tasksByService
    .get(service.id)
    ?.map(({ id }) => id)
    .join();
  const { value, failure } = useQuery("GET /v1/services/{ref}/tasks", { ref: service.id, all: true }, currentTaskIds);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the tasks" />;
  return <TaskTable itemsName="ended tasks" tasks={value.filter(({ id }) => !cluster.tasks.has(id))} />;
}

function Versions({ service }: ServiceProps): VNode {
  const { id, index, rolloutState } = service;
  const { value, failure } = useQuery("GET /v1/rollouts/{ref}", { ref: id }, `${index} ${rolloutState}`);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the versions" />;
  return (
    <ServiceDetailLoader
      id={id}
      index={index}
      renderDetail={(detail) => (
        <>
          {value.versions.map((entry) => (
            <Version key={entry.version} detail={detail} entry={entry} />
          ))}
        </>
      )}
    />
  );
}

function Version({ detail, entry }: { readonly detail: ServiceDetailView; readonly entry: VersionHistoryView }): VNode {
  const { version, isCurrent, stable, by: author, createdAt, outcome, comparedTo, image, changes } = entry;
  return (
    <article class="panel" aria-label={`Version ${version}`}>
      <div class="row">
        <b>Version {version}</b>
        {isCurrent && <Badge status={["busy", "current"]} />}
        {stable && <Badge status={["good", "ran well"]} />}
        <span class="dim">
          <RelativeTime at={createdAt} />
          {author && ` by ${actorName(author)}`}
        </span>
        <span class="end">
          {!isCurrent && entry.lacks === undefined && mayChange(detail) && (
            <DialogActionButton action={rollBack(detail, version)} />
          )}
        </span>
      </div>
      <p>
        {comparedTo === undefined
          ? isServerlessFunction({ image })
            ? "a function"
            : `image ${shortImage(image)}`
          : `Compared with version ${comparedTo}: ${changes.join(", ")}`}
      </p>
      {entry.lacks !== undefined && <p>It cannot return: its {entry.lacks} was removed.</p>}
      {comparedTo !== undefined && <VersionDiff detail={detail} fromVersion={comparedTo} toVersion={version} />}
      {outcome && (
        <p class="dim">
          Result: {outcome.state === "rolled_back" ? "a rollback returned to this version" : describeOutcome(outcome)}
        </p>
      )}
    </article>
  );
}

function Placement({ cluster, service }: ServiceProps): VNode {
  const { value, failure } = useQuery("GET /v1/services/{ref}/explain", { ref: service.id }, cluster);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the placement" />;
  return (
    <>
      <p class="tools">{value.summary}</p>
      <Table
        pluralNoun="nodes"
        rows={value.nodes}
        keyOf={({ node }) => node}
        columns={{
          Node: ({ node }) => <Link page="nodes" name={node} />,
          "Tasks of this service": ({ tasks }) => tasks,
          "Takes a task": ({ takes: isEligible, reason }) => (
            <>
              <Badge status={isEligible ? ["good", "yes"] : ["warn", "no"]} /> {reason}
            </>
          ),
          Actions: ({ nodeId, missingLabel }) => (
            <NodeButtons
              node={cluster.nodes.get(nodeId)}
              proposedLabel={missingLabel && [missingLabel.name, missingLabel.value]}
            />
          ),
        }}
      />
    </>
  );
}

function Settings({ service }: ServiceProps): VNode {
  const changeCommandAction = mayChange(service) && changeCommand(service);
  const renderDetail = ({ spec }: ServiceDetailView): VNode => (
    <Table
      pluralNoun="settings"
      rows={serviceSettings(spec)}
      keyOf={({ key, value }) => `${key} ${value}`}
      columns={{ Setting: ({ key }) => key, Value: ({ value }) => <code>{value}</code> }}
    />
  );
  return (
    <>
      <div class="row tools">
        <p class="dim">The current version, with the keys of a Compose file. Most defaults are not listed.</p>
        <span class="end">{changeCommandAction && <DialogActionButton action={changeCommandAction} />}</span>
      </div>
      <ServiceDetailLoader id={service.id} index={service.index} renderDetail={renderDetail} />
    </>
  );
}
