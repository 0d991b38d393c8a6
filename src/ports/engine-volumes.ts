// Defines the agent's interface to the volumes of a node's container engine. All methods reject with EngineError and
// never retry.

import type { ContainerState } from "./container-engine.ts";

export type EngineVolume = {
  readonly name: string;
  /** The host path of the volume's data. */
  readonly path: string;
  readonly driver: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly options: Readonly<Record<string, string>>;
};

/** A container that mounts a volume. This includes containers that davit does not manage. */
export type MountingContainer = {
  readonly id: string;
  readonly name: string;
  readonly state: ContainerState;
  readonly labels: Readonly<Record<string, string>>;
  /** All volumes of the container, each with its path in the container. */
  readonly mounts?: readonly { readonly volume: string; readonly target: string; readonly isReadOnly?: true }[];
};

export interface EngineVolumes {
  list(): Promise<readonly EngineVolume[]>;
  /** Returns undefined if the volume does not exist. */
  inspect(name: string): Promise<EngineVolume | undefined>;
  /** Creates a volume on the local disk. An existing volume of that name is returned unchanged. */
  create(name: string, labels: Readonly<Record<string, string>>): Promise<EngineVolume>;
  /** Deletes a volume and its data. Succeeds if it does not exist. Rejects with `conflict` if a container mounts it. */
  remove(name: string): Promise<void>;
  /** Lists the containers that mount a volume, running or not. */
  containersUsing(name: string): Promise<readonly MountingContainer[]>;
  /** Lists the containers with a writable mount of a host's path for which `matches` is true, running or not. */
  containersWriting(matches: (hostPath: string) => boolean): Promise<readonly MountingContainer[]>;
}

/** Whether Docker keeps the volume's data in its own folder. */
export function isInDockerFolder({ driver, options }: EngineVolume): boolean {
  return driver === "local" && options["device"] === undefined;
}
