// Renders the list of stacks, and the page of one stack with its services, deployments and resources.

import type { VNode } from "preact";
import { expectedTaskCount } from "#client/task-counts.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { stackBackupOf } from "../../model/cluster-backups.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { groupServices, stackStatus } from "../../model/stacks.ts";
import { runStatus } from "../../model/status.ts";
import { BackupDetails, LastBackup, useClusterBackup } from "../components/cluster-backups.tsx";
import {
  Badge,
  DefinitionList,
  FailureNotice,
  Heading,
  Link,
  Links,
  NotFound,
  type PageProps,
  RelativeTime,
  Tabs,
} from "../components/components.tsx";
import { Deployments } from "../components/deployments.tsx";
import { StackBackups } from "../components/lazy-components.ts";
import { RouteLinks, servicesKey, useRoutes } from "../components/routes.tsx";
import { Table } from "../components/table.tsx";
import { mayChange, useQuery } from "../data/live.ts";
import { ServiceGrid } from "./overview.tsx";

const MAX_ROUTES_IN_TABLE = 3;

type StackProps = { readonly cluster: Cluster; readonly services: readonly ServiceView[] };

export function Stacks(props: PageProps): VNode {
  return props.name === "" ? <StackList {...props} /> : <StackPage {...props} />;
}

function StackList({ cluster }: PageProps): VNode {
  const { value: routes = [], failure } = useRoutes(cluster);
  const backups = useClusterBackup();
  return (
    <>
      <Heading title="Stacks" />
      <FailureNotice failure={failure} />
      <Table
        pluralNoun="stacks"
        emptyHint="Each Compose file that you deploy becomes a stack."
        rows={groupServices(cluster.services.values()).filter(({ kind }) => kind === "stack")}
        keyOf={({ name }) => name}
        columns={{
          Stack: ({ name }) => <Link page="stacks" name={name} />,
          State: ({ services }) => <Badge status={stackStatus(cluster, services)} />,
          Services: ({ services }) => services.filter(({ id }) => !cluster.jobs.has(id)).length,
          "Healthy tasks": ({ services }) => describeHealthyTasks({ cluster, services }),
          Routes: ({ services }) => <RouteLinks routes={routesOf(services, routes)} limit={MAX_ROUTES_IN_TABLE} />,
          ...(backups?.repository !== undefined && {
            "Last backup": ({ name }: { readonly name: string }) => (
              <LastBackup backup={stackBackupOf(backups, name)} />
            ),
          }),
          Changed: ({ services }) => (
            <RelativeTime
              at={services
                .map(({ updatedAt }) => updatedAt)
                .sort()
                .at(-1)}
            />
          ),
        }}
      />
    </>
  );
}

function routesOf<Route extends { readonly service: string }>(
  services: readonly ServiceView[],
  routes: readonly Route[],
): readonly Route[] {
  return routes.filter((route) => services.some(({ name }) => name === route.service));
}

function describeHealthyTasks({ cluster, services }: StackProps): string {
  const sum = (countOf: (service: ServiceView) => number): number =>
    services.reduce((total, service) => total + (cluster.jobs.has(service.id) ? 0 : countOf(service)), 0);
  return `${sum(({ healthy }) => healthy)} of ${sum(expectedTaskCount)}`;
}

function StackPage({ cluster, name, tab }: PageProps): VNode {
  const services = sortedByName(cluster.services.values()).filter(({ stack }) => stack === name);
  const { value: allRoutes = [], failure } = useRoutes(cluster);
  const stacks = useQuery("GET /v1/stacks", {}, servicesKey(cluster));
  const backup = stackBackupOf(useClusterBackup(), name);
  if (services.length === 0) return <NotFound description={`stack ${name}`} />;
  const routes = routesOf(services, allRoutes);
  const expiresAt = stacks.value?.find((stack) => stack.name === name)?.expiresAt;
  // The list omits templates, from which each replica gets its own volume (`replicas` is set). It also omits volumes
  // with the data that an import or a restore has replaced (`replaced` is set).
  const volumes = sortedByName(cluster.volumes.values())
    .filter(({ stack, replicas, replaced }) => stack === name && replicas === undefined && replaced === undefined)
    .map((volume) => volume.name);
  // Listing backups makes a node work, which viewers may not ask for.
  const tabs = ["Services", "Deployments", ...(backup !== undefined && mayChange({ stack: name }) ? ["Backups"] : [])];
  const shown = tabs.map((one) => one.toLowerCase()).find((one) => one === tab) ?? "services";
  return (
    <>
      <Heading title={name} status={stackStatus(cluster, services)} />
      <FailureNotice failure={failure ?? stacks.failure} />
      <DefinitionList
        properties={{
          "Healthy tasks": describeHealthyTasks({ cluster, services }),
          Routes: routes.length > 0 && <RouteLinks routes={routes} />,
          Volumes: volumes.length > 0 && <Links page="volumes" names={volumes} />,
          "Last backup": backup && <LastBackup backup={backup} />,
          "Preview, removed with its volumes": expiresAt && <RelativeTime at={expiresAt} />,
        }}
      />
      <BackupDetails backup={backup} />
      <Tabs path={["stacks", name]} tabs={tabs} tab={shown} />
      {shown === "deployments" && <Deployments stack={name} services={services} />}
      {shown === "backups" && <StackBackups stack={name} services={services} lastBackupAt={backup?.at} />}
      {shown === "services" && (
        <>
          <ServiceGrid
            cluster={cluster}
            services={services.filter(({ id }) => !cluster.jobs.has(id))}
            routes={routes}
          />
          <StackJobs cluster={cluster} services={services} />
        </>
      )}
    </>
  );
}

function StackJobs({ cluster, services }: StackProps): VNode | null {
  const jobs = services.flatMap(({ id }) => cluster.jobs.get(id) ?? []);
  if (jobs.length === 0) return null;
  return (
    <>
      <h2>Jobs</h2>
      <Table
        pluralNoun="jobs"
        rows={jobs}
        keyOf={({ name }) => name}
        columns={{
          Job: ({ name }) => <Link page="jobs" name={name} />,
          State: ({ lastRun }) => <Badge status={runStatus(lastRun)} />,
          "Last run": ({ lastRun }) => <RelativeTime at={lastRun?.createdAt} />,
          "Next run": ({ nextRunAt }) => <RelativeTime at={nextRunAt} />,
        }}
      />
    </>
  );
}
