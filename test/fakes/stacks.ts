// Builds stack and service specs for tests. A test passes only the fields that differ from the defaults.

import type {
  NetworkSpec,
  ServiceMode,
  ServiceSpec,
  StackSpec,
  TaskTemplate,
  VolumeSpec,
} from "#core/model/services/service-spec.ts";
import { template, UPDATE } from "./world-model.ts";

export type ServiceChanges = {
  readonly image?: string;
  readonly replicas?: number;
  readonly mode?: ServiceMode;
  readonly labels?: Readonly<Record<string, string>>;
  readonly template?: Partial<TaskTemplate>;
  readonly env?: Readonly<Record<string, string>>;
  readonly volume?: string;
};

/** Builds a service named `<stack>_<name>`. */
export function serviceOf(stack: string, name: string, changes: ServiceChanges = {}): ServiceSpec {
  const from = template({
    image: changes.image ?? "web:v1",
    ...(changes.volume === undefined ? {} : { volume: changes.volume }),
  });
  return {
    name: `${stack}_${name}`,
    stack,
    labels: changes.labels ?? {},
    mode: changes.mode ?? { kind: "replicated", replicas: changes.replicas ?? 2 },
    template: { ...from, container: { ...from.container, env: changes.env ?? {} }, ...changes.template },
    update: UPDATE,
    rollback: UPDATE,
  };
}

/** Builds a stack from these services and the volumes that they mount. */
export function stackOf(
  name: string,
  services: readonly ServiceSpec[],
  networks: readonly NetworkSpec[] = [],
): StackSpec {
  const mounts = services.flatMap(({ template: { container } }) => container.mounts);
  const mounted = new Map(
    mounts.flatMap((mount) => (mount.kind === "volume" ? [[mount.volume, mount.perReplica] as const] : [])),
  );
  const volumes = [...mounted].map(([volume, perReplica]) => ({
    ...volumeOf(name, volume),
    ...(perReplica === undefined ? {} : { perReplica }),
  }));
  return { name, services, volumes, networks };
}

/** Returns the spec with all its volumes changed to per-replica volumes. */
export function withPerReplicaVolumes<Spec extends { readonly template: TaskTemplate }>(spec: Spec): Spec {
  const { container } = spec.template;
  const mounts = container.mounts.map((mount) =>
    mount.kind === "volume" ? { ...mount, perReplica: true as const } : mount,
  );
  return { ...spec, template: { ...spec.template, container: { ...container, mounts } } };
}

export function volumeOf(stack: string, name: string): VolumeSpec {
  return { name, stack, driver: "local", driverOpts: {}, labels: {}, external: false };
}

export function networkOf(stack: string, name: string): NetworkSpec {
  return { name: `${stack}_${name}`, stack, driver: "bridge", internal: false, labels: {}, external: false };
}
