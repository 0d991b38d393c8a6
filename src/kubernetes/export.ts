// Converts a stack to the closest Kubernetes manifests. Every setting that cannot be converted gets a note, so nothing
// is dropped silently. The output is deterministic. Pure.

import { DavitError } from "#core/base/errors.ts";
import type { Dependency, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { autoscalersOf } from "./autoscaler.ts";
import { createStackContext, type ServiceContext, type StackContext } from "./base/context.ts";
import {
  withoutUndefinedFields,
  type ExportResult,
  type ExportOptions,
  type Manifest,
  type Note,
} from "./base/manifest.ts";
import { claimManifests } from "./claims.ts";
import { addEndpointNotes } from "./endpoint-notes.ts";
import { addFunctionNotes, withoutBundles } from "./functions.ts";
import { checkRoutes, ingressOf, addRouteNotes, routesTo } from "./ingress.ts";
import { networkPolicies } from "./network-policies.ts";
import { configMaps } from "./pod/configs.ts";
import { environmentOf } from "./pod/environment.ts";
import { podMountsOf } from "./pod/mounts.ts";
import { priorityClasses } from "./pod/priorities.ts";
import { type ServicePorts, servicePortsOf, servicesOf } from "./services.ts";
import { workloadOf } from "./workload.ts";

/** The output order of the kinds. Each kind comes before those that depend on it. */
const KIND_ORDER = [
  "PriorityClass",
  "PersistentVolume",
  "PersistentVolumeClaim",
  "ConfigMap",
  "Secret",
  "NetworkPolicy",
  "Service",
  "StatefulSet",
  "Deployment",
  "DaemonSet",
  "Job",
  "CronJob",
  "HorizontalPodAutoscaler",
  "Ingress",
];
const CLUSTER_SCOPED_KINDS: ReadonlySet<string> = new Set(["PersistentVolume", "PriorityClass"]);

/** Throws `invalid_input` if an option refers to something that is not in the stack. */
export function exportStack(stack: StackSpec, options: ExportOptions): ExportResult {
  const notes: Note[] = [];
  const context = createStackContext(withoutBundles(stack), options, notes);
  checkRoutes(options, context.services);
  checkSecretEnv(stack, options);
  const portsByService = new Map<ServiceContext, ServicePorts>(
    context.services.map((service) => [service, servicePortsOf(service, routesTo(service))]),
  );
  const manifests = [
    ...context.services.flatMap((service) => manifestsOf(context, service, portsByService.get(service))),
    ...priorityClasses(context),
    ...claimManifests(context),
    ...configMaps(context),
    ...networkPolicies(context, portsByService),
    ...ingressOf(context, portsByService),
  ];
  return {
    manifests: manifests.map((manifest) => finalizeManifest(manifest, options)).sort(byKindAndName),
    notes: uniqueNotes(notes),
  };
}

function manifestsOf(
  context: StackContext,
  service: ServiceContext,
  ports: ServicePorts | undefined,
): readonly Manifest[] {
  const { containerPorts, publishedPorts: published } = ports ?? { containerPorts: [], publishedPorts: [] };
  const dependencies = (service.spec.dependsOn ?? []).map((dependency) => describeDependency(service.spec, dependency));
  addFunctionNotes(service);
  addRouteNotes(service);
  if (dependencies.length > 0)
    service.addNote(
      "depends_on",
      `${dependencies.join(", ")}: all pods start at the same time, and are restarted until their dependencies are available`,
      "if that is a problem, wait in an initContainer",
    );
  addEndpointNotes(service);
  const mounts = podMountsOf(context, service);
  const { env, secret } = environmentOf(service);
  const isStateful = mounts.hasExclusiveVolume && service.spec.mode.kind === "replicated";
  const workload = workloadOf(context, service, { env, mounts, containerPorts });
  return [
    ...(secret === undefined ? [] : [secret]),
    workload,
    ...autoscalersOf(service, workload),
    ...servicesOf(context, service, { containerPorts, publishedPorts: published }, isStateful),
  ];
}

/** Formats a dependency with its non-default options: "db (healthy)". */
function describeDependency({ stack }: ServiceSpec, { service, condition, required, restart }: Dependency): string {
  const name = stack !== undefined && service.startsWith(`${stack}_`) ? service.slice(stack.length + 1) : service;
  const details = [
    ...(condition === "service_started" ? [] : [condition.replace("service_", "").replaceAll("_", " ")]),
    ...(required ? [] : ["if it exists"]),
    ...(restart ? ["restarted with it"] : []),
  ];
  return details.length === 0 ? name : `${name} (${details.join(", ")})`;
}

function checkSecretEnv({ services }: StackSpec, { secretEnv }: ExportOptions): void {
  const knownVariables = new Set(services.flatMap((service) => Object.keys(service.template.container.env)));
  const missingVariables = secretEnv.filter((name) => !knownVariables.has(name));
  if (missingVariables.length > 0)
    throw new DavitError(
      "invalid_input",
      `cannot put ${missingVariables.join(", ")} into a Secret: no service has such a variable`,
      {
        hint: "use the name of a variable in environment: or env_file:",
      },
    );
}

function finalizeManifest(manifest: Manifest, { namespace }: ExportOptions): Manifest {
  const isNamespaced = namespace !== undefined && !CLUSTER_SCOPED_KINDS.has(manifest.kind);
  const { apiVersion, kind, metadata, ...rest } = manifest;
  const { name, ...otherMetadata } = metadata;
  return withoutUndefinedFields({
    apiVersion,
    kind,
    metadata: { name, ...(isNamespaced ? { namespace } : {}), ...otherMetadata },
    ...rest,
  });
}

function byKindAndName(a: Manifest, b: Manifest): number {
  return KIND_ORDER.indexOf(a.kind) - KIND_ORDER.indexOf(b.kind) || (a.metadata.name < b.metadata.name ? -1 : 1);
}

/** Removes duplicate notes and keeps their order. */
function uniqueNotes(notes: readonly Note[]): readonly Note[] {
  return [...new Map(notes.map((note) => [`${note.at}\n${note.message}`, note])).values()];
}
