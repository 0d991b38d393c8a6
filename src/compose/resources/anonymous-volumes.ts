// Converts anonymous volumes (`- /data`) into named volumes of the service, so that their data survives task
// replacement. Docker Compose instead creates one per container and keeps it when the container is recreated. Pure.

import type { VolumeMount } from "#core/model/services/mounts.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import type { SourceLocation } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";
import { nameVolume, type VolumeNamingContext } from "./volumes.ts";

export type AnonymousVolumesInput = VolumeNamingContext & { readonly reader: ComposeReader };

export class AnonymousVolumes {
  readonly #input: AnonymousVolumesInput;
  /** Volumes by "service:target". */
  readonly #volumes = new Map<string, VolumeSpec>();

  constructor(input: AnonymousVolumesInput) {
    this.#input = input;
  }

  get volumes(): readonly VolumeSpec[] {
    return [...this.#volumes.values()];
  }

  /**
   * Converts one anonymous volume to a mount of a named volume. `service` is the key of the service in the Compose
   * file. `location` and `keyPath` identify the entry in the warning. `target` is the path in the container.
   */
  toNamedMount(
    location: SourceLocation,
    keyPath: string,
    service: string,
    { target, readOnly }: Pick<VolumeMount, "target" | "readOnly">,
  ): VolumeMount {
    const { name } = this.#getOrCreateVolume(service, target);
    this.#input.reader.reportWarning(
      location,
      keyPath,
      `'${target}' is an anonymous volume: davit keeps its data in ${name}, which all tasks of the service share`,
    );
    return { kind: "volume", volume: name, target, readOnly };
  }

  #getOrCreateVolume(service: string, target: string): VolumeSpec {
    const id = `${service}:${target}`;
    const existing = this.#volumes.get(id);
    if (existing !== undefined) return existing;
    const name = nameVolume(this.#input, `${service}${target}`, id);
    const volume = { name, stack: this.#input.stack, driver: "local", driverOpts: {}, labels: {}, external: false };
    this.#volumes.set(id, volume);
    return volume;
  }
}
