// Builds the context that all parts of the Kubernetes export share: the stack, the options, the allocated names, and
// the functions that add notes. A note warns the user about a setting that is not converted exactly. Pure.

import type { ServiceSpec, StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import { type ExportOptions, type Note, type AddNote } from "./manifest.ts";
import { dnsLabel, isQualifiedName, MAX_WORKLOAD_NAME_LENGTH, NameAllocator, shortName } from "./names.ts";
import { planVolumes, type VolumePlan } from "./volumes.ts";

export type Labels = Readonly<Record<string, string>>;

export type StackContext = {
  readonly stack: StackSpec;
  readonly options: ExportOptions;
  readonly labels: Labels;
  readonly services: readonly ServiceContext[];
  readonly volumes: ReadonlyMap<string, VolumePlan>;
  /** The allocated Service names, including those for aliases and published ports. */
  readonly serviceNames: NameAllocator;
  /** The node ports that Services of the stack already use. Each can be used once. */
  readonly nodePorts: Set<number>;
  /** Returns the function that adds notes about one subject, such as a service or volume. */
  readonly noteAdderFor: (subject: string) => AddNote;
};

export type ServiceContext = {
  readonly spec: ServiceSpec;
  /** The name of the service in the Compose file. */
  readonly composeName: string;
  /** The name of the service in Kubernetes. */
  readonly name: string;
  readonly labels: Labels;
  /** The labels that select the pods of the service. */
  readonly selector: Labels;
  readonly addNote: AddNote;
  readonly options: ExportOptions;
  /** Returns the pod selector of a service in the stack, given its full name. */
  readonly selectorOf: (service: string) => Labels | undefined;
};

/** The note functions of the returned context append to `notes`. */
export function createStackContext(stack: StackSpec, options: ExportOptions, notes: Note[]): StackContext {
  const noteAdderFor =
    (subject: string): AddNote =>
    (key, message, hint) =>
      void notes.push({ at: subject === "" ? key : `${subject}: ${key}`, message, hint });
  const partOf = { "app.kubernetes.io/part-of": dnsLabel(stack.name) };
  const managedBy = { "app.kubernetes.io/managed-by": "davit" };
  const serviceNames = new NameAllocator(MAX_WORKLOAD_NAME_LENGTH);
  const names = serviceNames.allocateAll(stack.services.map((spec) => shortName(spec.name, stack.name)));
  const selectors = new Map(
    stack.services.map((spec) => {
      const composeName = shortName(spec.name, stack.name);
      return [spec.name, { "app.kubernetes.io/name": names.get(composeName) ?? composeName, ...partOf }] as const;
    }),
  );
  const selectorOf = (service: string): Labels | undefined => selectors.get(service);
  const services = stack.services.map((spec): ServiceContext => {
    const composeName = shortName(spec.name, stack.name);
    const name = names.get(composeName) ?? composeName;
    const selector = { "app.kubernetes.io/name": name, ...partOf };
    return {
      spec,
      composeName,
      name,
      selector,
      labels: { ...selector, ...managedBy },
      addNote: noteAdderFor(composeName),
      options,
      selectorOf,
    };
  });
  const volumes = planVolumes(stack, noteAdderFor);
  return {
    stack,
    options,
    labels: { ...partOf, ...managedBy },
    services,
    volumes,
    serviceNames,
    nodePorts: new Set(),
    noteAdderFor,
  };
}

/** Converts Docker labels to annotations. Keys that are invalid in Kubernetes are dropped with a note. */
export function annotationsOf(labels: Labels, composeKey: string, addNote: AddNote): Labels | undefined {
  const invalidKeys = Object.keys(labels).filter((name) => !isQualifiedName(name));
  if (invalidKeys.length > 0)
    addNote(
      composeKey,
      `${invalidKeys.map((name) => `'${name}'`).join(", ")}: not valid as the key of an annotation in Kubernetes`,
      "use letters, digits and . _ -, at most 63 characters, after an optional domain and /",
    );
  const validEntries = Object.entries(labels).filter(([name]) => isQualifiedName(name));
  return validEntries.length === 0 ? undefined : Object.fromEntries(validEntries);
}

export function findVolumeOrDefault(stack: StackSpec, name: string): VolumeSpec {
  const found = stack.volumes.find((volume) => volume.name === name);
  return found ?? { name, stack: stack.name, driver: "local", driverOpts: {}, labels: {}, external: false };
}
