// Collects the facts that the node reports to the coordinator: boot id, engine, platform, resources and ports in use.
// The container engine's info is cached and refreshed periodically, so that no session with the coordinator waits for
// a hanging engine. The other facts are read each time.

import { networkInterfaces } from "node:os";
import { isPublicAddress } from "#core/base/ip-address.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine, EngineInfo } from "#ports/container-engine.ts";
import { EngineError } from "#ports/container-engine.ts";
import { ListenerReader, readListeners } from "./listening.ts";
import { readNetworkMounts } from "./network-mounts.ts";

/**
 * Timeout for the engine's ping. The handshake with the coordinator waits for the facts and must finish well before the
 * node's lease expires. Otherwise a hung engine would cause the node to be marked as lost.
 */
const PING_TIMEOUT_MS = 1_000;

export class NodeInfoReader {
  readonly #engine: ContainerEngine;
  readonly #clock: Clock;
  readonly #staticInfo: Pick<Welcome["node"], "bootId" | "agentVersion" | "protocol" | "meshKey" | "functionRuntime">;
  readonly #getDavitPorts: () => ReadonlySet<string>;
  readonly #listeners = new ListenerReader();
  #info: EngineInfo | undefined;

  /**
   * `staticInfo` does not change while the agent runs. `getDavitPorts` returns the host ports ("8080/tcp") of davit's
   * containers and of the IPv6 relay.
   */
  constructor(
    engine: ContainerEngine,
    clock: Clock,
    staticInfo: Pick<Welcome["node"], "bootId" | "agentVersion" | "protocol" | "meshKey" | "functionRuntime">,
    getDavitPorts: () => ReadonlySet<string>,
  ) {
    this.#engine = engine;
    this.#clock = clock;
    this.#staticInfo = staticInfo;
    this.#getDavitPorts = getDavitPorts;
  }

  /** The engine's data directory, or undefined if the engine has never responded. */
  get engineDataDir(): string | undefined {
    return this.#info?.rootDir;
  }

  /** The directory of the engine's images, or undefined if the engine has never responded. */
  get imageDir(): string | undefined {
    return this.#info?.imageDir ?? this.engineDataDir;
  }

  /**
   * Reloads the engine's info, which changes after an upgrade or with new labels. Keeps the previous info if the engine
   * does not respond.
   */
  async refresh(): Promise<void> {
    this.#info = (await this.#fetchEngineInfo()) ?? this.#info;
  }

  /**
   * Returns the node's facts. The engine's facts are empty until the engine has responded once, and no task can be
   * placed on the node until then.
   */
  async read(): Promise<Welcome["node"]> {
    if (this.#info === undefined && (await this.#isEngineResponsive())) await this.refresh();
    const info = this.#info;
    const addresses = Object.values(networkInterfaces()).flatMap((entries = []) => entries);
    return {
      ...this.#staticInfo,
      engineVersion: info?.version ?? "",
      engineLabels: info?.labels ?? {},
      platform: { os: info?.os ?? process.platform, arch: platformArch(info?.arch ?? process.arch) },
      kernel: info?.kernel ?? "",
      resources: { cpus: info?.cpus ?? 0, memoryBytes: info?.memoryBytes ?? 0, generic: {} },
      listeners: this.#listeners.read(this.#getDavitPorts(), readListeners()),
      networkMounts: readNetworkMounts(),
      ...(addresses.some(({ address }) => isPublicAddress(address)) && { hasPublicAddress: true }),
    };
  }

  #isEngineResponsive(): Promise<boolean> {
    const pingSucceeded = this.#engine.ping().then(
      () => true,
      () => false,
    );
    return Promise.race([pingSucceeded, this.#clock.sleep(PING_TIMEOUT_MS).then(() => false)]);
  }

  async #fetchEngineInfo(): Promise<EngineInfo | undefined> {
    try {
      return await this.#engine.info();
    } catch (error) {
      if (error instanceof EngineError) return undefined;
      throw error;
    }
  }
}

/** Converts an architecture to the name that images use, such as amd64 or arm64. */
export function platformArch(arch: string): string {
  const names: Readonly<Record<string, string>> = { x86_64: "amd64", x64: "amd64", aarch64: "arm64" };
  return names[arch] ?? arch;
}
