// Finds the services that are still missing or outdated in a restored state, after records were created for the running
// tasks ("adoption"). The nodes' routes (their network configuration) list every service, including jobs and services
// scaled to zero, but contain no specs. So such services can be reported, but not reconstructed. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { ServiceId } from "../base/ids.ts";
import { DASHBOARD_SERVICE_ID } from "../facts/access/dashboard.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { usedConfigIds } from "../facts/services/used-configs.ts";
import { versionsOf } from "../facts/services/versions.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { MissingService, ServiceUses } from "../model/cluster/restore.ts";
import { functionStackName, isServerlessFunction } from "../model/functions/function.ts";
import {
  type IngressRoutes,
  type RoutesSection,
  type ServiceRoutes,
  scalesDownWhenIdle,
} from "../model/network/routes.ts";
import type { Service } from "../model/records.ts";
import { withoutOneOffSuffix } from "../model/services/one-off-name.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import { storedFoldersOf } from "../model/volumes/stored-folder.ts";
import type { State } from "../model/world.ts";
import { buildDashboardSection, buildIngressSection } from "../routes/ingress-routes.ts";
import { buildMissingServiceSections, withNamesOnly } from "../routes/missing-service-routes.ts";
import { buildServiceSection } from "../routes/service-routes.ts";
import {
  majorityRoutes,
  ingressRoutesOf,
  type NodeReports,
  serviceRoutesOf,
  tasksOfUnknownVersions,
} from "./reports.ts";

type ComparisonInput = {
  readonly backup: State;
  /** The backup with the adopted tasks. */
  readonly state: State;
  readonly reports: NodeReports;
  readonly routes: readonly RoutesSection[];
  /** Tasks of service versions that the backup lacks, including tasks that have ended. */
  readonly newerTasks: readonly TaskAssignment[];
};

export function findMissingServices(backup: State, state: State, reports: NodeReports): readonly MissingService[] {
  const routes = majorityRoutes(backup, reports);
  const input = { backup, state, reports, routes, newerTasks: tasksOfUnknownVersions(backup, reports) };
  const outdated = [...state.service.values()]
    .filter(({ oneOffSourceId }) => oneOffSourceId === undefined)
    .flatMap((service) =>
      describeOutdated(input, service).map((description) => ({
        ...toMissingService(service.name, service.stack, description),
        serviceId: service.id,
        uses: usesOf(input, service.id),
      })),
    );
  return [...absentServices(input), ...outdated].sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)));
}

export function toMissingService(name: string, stack: string | undefined, description: string): MissingService {
  return { kind: "service", name, ...(stack === undefined ? {} : { stack }), description };
}

function usesOf({ routes, newerTasks }: ComparisonInput, id: ServiceId): ServiceUses {
  const section = serviceRoutesOf(routes, id);
  const tasks = newerTasks.filter(({ serviceId }) => serviceId === id);
  const ports = [...(section?.ports ?? []), ...tasks.flatMap(({ hostPorts }) => hostPorts)];
  const mounts = tasks.flatMap(({ container }) => container.mounts);
  return {
    hosts: [...new Set(ingressRoutesOf(routes, id)?.routes.map(({ host }) => host))],
    ports: ports.map(({ published, protocol }) => ({ published, protocol })),
    networks: (section?.networks ?? []).map(({ network }) => network),
    volumes: [...new Set(mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])))],
  };
}

function absentServices(input: ComparisonInput): readonly MissingService[] {
  const { state, routes, newerTasks } = input;
  // A service with a `network_mode` is not in the routes. Only its ended tasks show that it exists.
  const candidates = [
    ...routes.filter((section) => section.kind === "service"),
    ...newerTasks
      .filter(({ container }) => container.networkMode !== undefined)
      .map(({ serviceId, serviceName, stack }) => ({ serviceId, name: serviceName, stack })),
  ];
  const listedIds = new Set(buildMissingServiceSections(state).map(({ serviceId }) => serviceId));
  return candidates
    .filter(({ serviceId }) => !listedIds.has(serviceId))
    .filter(({ serviceId }) => !state.service.has(serviceId) && versionsOf(state, serviceId).length === 0)
    .filter(({ name }) => withoutOneOffSuffix(name) === name)
    .map(({ serviceId, name, stack }) => {
      const task = newerTasks.find((candidate) => candidate.serviceId === serviceId);
      const section = serviceRoutesOf(routes, serviceId);
      const addresses = [...urlsOf(ingressRoutesOf(routes, serviceId)), ...portsOf(section)];
      const addressSuffix = addresses.length === 0 ? "" : ` (${addresses.join(", ")})`;
      const description = `the ${kindOf(section, task)} ${name}${addressSuffix} is missing`;
      const dns = section && { dnsSection: withNamesOnly(section) };
      return { ...toMissingService(name, stack, description), uses: usesOf(input, serviceId), ...dns };
    });
}

function kindOf(section: ServiceRoutes | undefined, task: TaskAssignment | undefined): string {
  if (task?.isJob === true) return "job";
  // Neither a job nor a service with `endpoint_mode: dnsrr` has an address.
  if (task === undefined && section?.address === undefined) return "job or service";
  if (section?.stack?.startsWith(functionStackName("")) === true) return "function";
  return idlePortsOf(section) === undefined ? "service" : "sleeping service";
}

function idlePortsOf(section: ServiceRoutes | undefined): ServiceRoutes["waking"] {
  return section !== undefined && scalesDownWhenIdle(section) ? section.waking : undefined;
}

function urlsOf(ingress: IngressRoutes | undefined): readonly string[] {
  return (ingress?.routes ?? []).map(({ host, path }) => `${host}${path === "/" ? "" : path}`);
}

function portsOf(section: ServiceRoutes | undefined): readonly string[] {
  return (section?.ports ?? []).map(({ published }) => `port ${published}`);
}

function describeOutdated(input: ComparisonInput, service: Service): readonly string[] {
  const { name } = service;
  if (wasRemovedAfterBackup(input, service))
    return [`${name} is back, although the nodes no longer had it (to remove it: \`davit service rm ${name}\`)`];
  const parts = [...missingParts(input, service), ...differentSettings(input, service.id)];
  return parts.length === 0 ? [] : [`${name} lacks ${parts.join(", ")}`];
}

function wasRemovedAfterBackup({ state, reports, routes }: ComparisonInput, { id }: Service): boolean {
  return (
    routes.some(({ kind }) => kind === "mesh") &&
    buildServiceSection(state, id, []) !== undefined &&
    [...reports.values()].every((report) => serviceRoutesOf(report.routes, id) === undefined)
  );
}

/** Describes what the restored service lacks, judging by the tasks that the nodes reported. */
function missingParts({ backup, state, reports, newerTasks }: ComparisonInput, service: Service): readonly string[] {
  const { spec, templateHash } = currentVersion(state, service);
  const isJob = isJobMode(service.mode);
  const isRunning = [...reports.values()].some(({ tasks }) =>
    tasks.some(({ serviceId, desired }) => serviceId === service.id && desired === "running"),
  );
  // A running service has adopted the version of its running tasks. Its ended tasks may be from a rolled-back update.
  const hasNewerVersion =
    (isJob || !isRunning) &&
    newerTasks.some(
      (task) =>
        task.serviceId === service.id && task.specVersion > service.version && task.templateHash !== templateHash,
    );
  const lacksFiles =
    [...usedConfigIds([spec.template])].some((id) => !state.configFile.has(id)) ||
    storedFoldersOf(spec.template.container).some((reference) => !state.image.has(`${spec.stack}/${reference}`));
  return [
    ...(hasNewerVersion ? ["its newest version"] : []),
    ...(isJob && !backup.service.has(service.id) ? ["its schedule and other job settings"] : []),
    ...(lacksFiles
      ? [isServerlessFunction(spec.template.container) ? "its code" : "the files of its configs or folders"]
      : []),
  ];
}

/** Returns the settings that a deployment can change without new tasks, and that differ from the nodes' routes. */
function differentSettings({ state, routes }: ComparisonInput, id: ServiceId): readonly string[] {
  const [reported, restored] = [serviceRoutesOf(routes, id), buildServiceSection(state, id, [])];
  if (reported === undefined || restored === undefined) return [];
  const [reportedIngress, restoredIngress] = [ingressRoutesOf(routes, id), buildIngressSection(state, id, [])];
  // Ignore policy rules whose calling service is missing or is a one-off job: they are not a change to this service.
  const policyOf = ({ policy }: ServiceRoutes): unknown =>
    policy?.filter(({ from }) => state.service.has(from) && state.service.get(from)?.oneOffSourceId === undefined);
  const settings: readonly (readonly [name: string, reported: unknown, restored: unknown])[] = [
    [
      `its newest routes (${urlsOf(reportedIngress).join(", ") || "none"})`,
      reportedIngress?.routes ?? [],
      restoredIngress?.routes ?? [],
    ],
    ["its newest maintenance setting", reportedIngress?.maintenance === true, restoredIngress?.maintenance === true],
    [`its newest published ports (${portsOf(reported).join(", ") || "none"})`, reported.ports, restored.ports],
    ["its newest network policy", policyOf(reported), policyOf(restored)],
    ["its newest settings for scaling to zero", idlePortsOf(reported), idlePortsOf(restored)],
  ];
  return settings.flatMap(([name, a, b]) => (deepEqual(a, b) ? [] : name));
}

/** Tells the user if the dashboard was enabled, moved or disabled after the backup was made. */
export function dashboardNotes(state: State, reports: NodeReports): readonly string[] {
  const routes = majorityRoutes(state, reports);
  const [reportedUrl] = urlsOf(ingressRoutesOf(routes, DASHBOARD_SERVICE_ID));
  const [restoredUrl] = urlsOf(buildDashboardSection(state));
  if (reportedUrl === restoredUrl || !routes.some(({ kind }) => kind === "mesh")) return [];
  return [
    reportedUrl === undefined
      ? `the dashboard is served at ${restoredUrl} again. To turn it off: \`davit dashboard disable\``
      : `the dashboard is no longer served at ${reportedUrl}. To turn it on there: \`davit dashboard enable HOST\``,
  ];
}
