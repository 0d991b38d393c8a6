// Finds the services that a restored state lacks or has in an older form, and that adopting the running tasks did not
// repair. The nodes' routes list every service, including jobs and sleeping services, but not what these run. So they
// can only be named. Pure.

import { mountedConfigs } from "../assignments/assignments.ts";
import { currentVersion, versionsOf } from "../commands/versions.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import { deepEqual } from "../model/canonical.ts";
import { DASHBOARD_SERVICE_ID } from "../model/dashboard.ts";
import { functionStackName, isFunction } from "../model/function.ts";
import type { ServiceId } from "../model/ids.ts";
import type { Service } from "../model/records.ts";
import type { MissingService } from "../model/restore.ts";
import type { IngressRoutes, RoutesSection, ServiceRoutes } from "../model/routes.ts";
import { isJobMode } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { buildDashboardSection, buildIngressSection } from "../routes/ingress-routes.ts";
import { buildServiceSection } from "../routes/service-routes.ts";
import { agreedRoutes, ingressRoutesOf, type NodeReports, serviceRoutesOf, tasksOfUnknownVersions } from "./reports.ts";

/** The end of the name of a temporary job of `davit run`. */
const ONE_OFF_SUFFIX = /-run-\w+$/;

type Evidence = {
  readonly backup: State;
  /** The backup with the adopted tasks. */
  readonly state: State;
  readonly reports: NodeReports;
  readonly routes: readonly RoutesSection[];
  /** Includes tasks that have ended. */
  readonly newerTasks: readonly TaskAssignment[];
};

export function findMissingServices(backup: State, state: State, reports: NodeReports): readonly MissingService[] {
  const routes = agreedRoutes(reports);
  const evidence = { backup, state, reports, routes, newerTasks: tasksOfUnknownVersions(backup, reports) };
  const outdated = [...state.service.values()]
    .filter(({ oneOffOf }) => oneOffOf === undefined)
    .flatMap((service) =>
      describeOutdated(evidence, service).map((description) => ({
        ...itemOf(service.name, service.stack, description),
        serviceId: service.id,
      })),
    );
  return [...absentServices(evidence), ...outdated].sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)));
}

function itemOf(name: string, stack: string | undefined, description: string): MissingService {
  return { kind: "service", name, ...(stack === undefined ? {} : { stack }), description };
}

function absentServices({ state, routes, newerTasks }: Evidence): readonly MissingService[] {
  // A service with a `network_mode` is not in the routes. Only its ended tasks show that it exists.
  const candidates = [
    ...routes.filter((section) => section.kind === "service"),
    ...newerTasks
      .filter(({ container }) => container.networkMode !== undefined)
      .map(({ serviceId, serviceName, stack }) => ({ serviceId, name: serviceName, stack })),
  ];
  return candidates
    .filter(({ serviceId }) => !state.service.has(serviceId) && versionsOf(state, serviceId).length === 0)
    .filter(({ name }) => !ONE_OFF_SUFFIX.test(name))
    .map(({ serviceId, name, stack }) => {
      const task = newerTasks.find((candidate) => candidate.serviceId === serviceId);
      const section = serviceRoutesOf(routes, serviceId);
      const addresses = [...urlsOf(ingressRoutesOf(routes, serviceId)), ...portsOf(section)];
      const reachedAt = addresses.length === 0 ? "" : ` (${addresses.join(", ")})`;
      return itemOf(name, stack, `the ${kindOf(section, task)} ${name}${reachedAt} is missing`);
    });
}

function kindOf(section: ServiceRoutes | undefined, task: TaskAssignment | undefined): string {
  if (task?.isJob === true) return "job";
  // Neither a job nor a service with `endpoint_mode: dnsrr` has an address.
  if (task === undefined && section?.address === undefined) return "job or service";
  if (section?.stack?.startsWith(functionStackName("")) === true) return "function";
  return section?.waking === undefined ? "service" : "sleeping service";
}

function urlsOf(ingress: IngressRoutes | undefined): readonly string[] {
  return (ingress?.routes ?? []).map(({ host, path }) => `${host}${path === "/" ? "" : path}`);
}

function portsOf(section: ServiceRoutes | undefined): readonly string[] {
  return (section?.ports ?? []).map(({ published }) => `port ${published}`);
}

function describeOutdated(evidence: Evidence, service: Service): readonly string[] {
  const { name } = service;
  if (wasRemoved(evidence, service))
    return [`${name} is back, although the nodes no longer had it (to remove it: davit service rm ${name})`];
  const parts = [...missingParts(evidence, service), ...differentSettings(evidence, service.id)];
  return parts.length === 0 ? [] : [`${name} lacks ${parts.join(", ")}`];
}

function wasRemoved({ state, reports, routes }: Evidence, { id }: Service): boolean {
  return (
    routes.some(({ kind }) => kind === "mesh") &&
    buildServiceSection(state, id, []) !== undefined &&
    [...reports.values()].every((report) => serviceRoutesOf(report.routes, id) === undefined)
  );
}

/** Returns what the tasks show to be missing from the service's current version. */
function missingParts({ backup, state, reports, newerTasks }: Evidence, service: Service): readonly string[] {
  const { spec, templateHash } = currentVersion(state, service);
  const isJob = isJobMode(service.mode);
  const isRunning = [...reports.values()].some(({ tasks }) =>
    tasks.some(({ serviceId, desired }) => serviceId === service.id && desired === "running"),
  );
  // A service that runs has the version of its tasks. Its ended tasks may be from an update that was rolled back.
  const hasNewerVersion =
    (isJob || !isRunning) &&
    newerTasks.some(
      (task) =>
        task.serviceId === service.id && task.specVersion > service.version && task.templateHash !== templateHash,
    );
  const lacksFiles = [...mountedConfigs([spec.template])].some((id) => !state.configFile.has(id));
  return [
    ...(hasNewerVersion ? ["its newest version"] : []),
    ...(isJob && !backup.service.has(service.id) ? ["its schedule and other job settings"] : []),
    ...(lacksFiles ? [isFunction(spec.template.container) ? "its code" : "the files of its configs or folders"] : []),
  ];
}

/** Returns the settings that a deployment can change without new tasks, and that differ from the nodes' routes. */
function differentSettings({ state, routes }: Evidence, id: ServiceId): readonly string[] {
  const [found, restored] = [serviceRoutesOf(routes, id), buildServiceSection(state, id, [])];
  if (found === undefined || restored === undefined) return [];
  const [foundIngress, restoredIngress] = [ingressRoutesOf(routes, id), buildIngressSection(state, id)];
  // Callers that are missing or temporary are no change to this service.
  const policyOf = ({ policy }: ServiceRoutes): unknown =>
    policy?.filter(({ from }) => state.service.has(from) && state.service.get(from)?.oneOffOf === undefined);
  const settings: readonly (readonly [name: string, found: unknown, restored: unknown])[] = [
    [
      `its newest routes (${urlsOf(foundIngress).join(", ") || "none"})`,
      foundIngress?.routes ?? [],
      restoredIngress?.routes ?? [],
    ],
    ["its newest maintenance setting", foundIngress?.maintenance === true, restoredIngress?.maintenance === true],
    [`its newest published ports (${portsOf(found).join(", ") || "none"})`, found.ports, restored.ports],
    ["its newest network policy", policyOf(found), policyOf(restored)],
    ["its newest settings for scaling to zero", found.waking, restored.waking],
  ];
  return settings.flatMap(([name, a, b]) => (deepEqual(a, b) ? [] : name));
}

/** Tells the user if the dashboard was enabled, moved or disabled after the backup was made. */
export function dashboardNotes(state: State, reports: NodeReports): readonly string[] {
  const routes = agreedRoutes(reports);
  const [found] = urlsOf(ingressRoutesOf(routes, DASHBOARD_SERVICE_ID));
  const [restored] = urlsOf(buildDashboardSection(state));
  if (found === restored || !routes.some(({ kind }) => kind === "mesh")) return [];
  return [
    found === undefined
      ? `the dashboard is served at ${restored} again. To turn it off: davit dashboard disable`
      : `the dashboard is no longer served at ${found}. To turn it on there: davit dashboard enable`,
  ];
}
