// Implements the EngineVolumes interface with Docker's HTTP API.

import { readdir, rm } from "node:fs/promises";
import type { ContainerState } from "#ports/container-engine.ts";
import type { EngineVolume, EngineVolumes, MountingContainer } from "#ports/engine-volumes.ts";
import { ignoreEngineErrors } from "./docker-engine.ts";
import { EngineHttp } from "./http-client.ts";
import { type ContainerInspectJson, type ContainerListJson, readListedContainer } from "./wire.ts";

/** Short, because a service may stay paused while the agent waits. */
const INSPECT_TIMEOUT_MS = 1_000;

/** Timeout for deleting a volume. Docker responds only after it has deleted every file. */
const REMOVE_TIMEOUT_MS = 30 * 60_000;

type VolumeJson = {
  readonly Name: string;
  readonly Mountpoint: string;
  readonly Driver: string;
  readonly Labels?: Readonly<Record<string, string>> | null;
  readonly Options?: Readonly<Record<string, string>> | null;
};

export class DockerVolumes implements EngineVolumes {
  readonly #http: EngineHttp;
  readonly #isFrozen: (containerId: string) => boolean;

  /** `isFrozen` tells whether the agent has frozen a container. Docker does not know that. */
  constructor(socketPath: string, isFrozen: (containerId: string) => boolean) {
    this.#http = new EngineHttp(socketPath);
    this.#isFrozen = isFrozen;
  }

  async list(): Promise<readonly EngineVolume[]> {
    const json = await this.#http.json("/volumes", { description: "list volumes" });
    return ((json as { readonly Volumes?: readonly VolumeJson[] | null }).Volumes ?? []).map(readVolume);
  }

  async inspect(name: string): Promise<EngineVolume | undefined> {
    const json = await ignoreEngineErrors(this.#http.json(volumePath(name), { description: `inspect volume ${name}` }));
    return json === undefined ? undefined : readVolume(json as VolumeJson);
  }

  async create(name: string, labels: Readonly<Record<string, string>>): Promise<EngineVolume> {
    const body = { Name: name, Labels: labels };
    const call = { method: "POST", body, description: `create volume ${name}` } as const;
    return readVolume((await this.#http.json("/volumes/create", call)) as VolumeJson);
  }

  /** Docker blocks all other volumes while it deletes files, so they are deleted first. It reports what is left. */
  async remove(name: string): Promise<void> {
    const { driver, options = {}, path = "" } = (await this.inspect(name)) ?? {};
    if (driver === "local" && Object.keys(options).length === 0 && (await this.containersUsing(name)).length === 0)
      for (const entry of await readdir(path).catch(() => []))
        await rm(`${path}/${entry}`, { recursive: true }).catch(() => undefined);
    const call = { method: "DELETE", timeoutMs: REMOVE_TIMEOUT_MS, description: `remove volume ${name}` } as const;
    await ignoreEngineErrors(this.#http.json(volumePath(name), call));
  }

  async containersUsing(name: string): Promise<readonly MountingContainer[]> {
    const query = { all: "1", filters: JSON.stringify({ volume: [name] }) };
    const call = { query, description: `list the containers of volume ${name}` };
    const containers: MountingContainer[] = [];
    for (const json of (await this.#http.json("/containers/json", call)) as readonly ContainerListJson[]) {
      const mounts = (json.Mounts ?? []).flatMap(({ Name, Destination, RW }) =>
        Name ? { volume: Name, target: Destination, ...(RW === false && { isReadOnly: true as const }) } : [],
      );
      containers.push({ ...readListedContainer(json), mounts });
    }
    return await this.#withCurrentStates(containers);
  }

  async containersWriting(matches: (hostPath: string) => boolean): Promise<readonly MountingContainer[]> {
    const devices = new Map((await this.list()).map(({ name, options }) => [name, options["device"]]));
    const call = { query: { all: "1" }, description: "list the containers" };
    const containers: MountingContainer[] = [];
    for (const json of (await this.#http.json("/containers/json", call)) as readonly ContainerListJson[]) {
      const paths = (json.Mounts ?? []).flatMap(({ Name, Source, RW }) =>
        RW === false ? [] : ((Name ? devices.get(Name) : Source) ?? []),
      );
      if (paths.some(matches)) containers.push(readListedContainer(json));
    }
    return await this.#withCurrentStates(containers);
  }

  /**
   * Docker updates its list only after it has saved a container to disk. If the disk is full when a container starts,
   * exits or resumes, the list shows its former state from then on.
   */
  #withCurrentStates(listed: readonly MountingContainer[]): Promise<readonly MountingContainer[]> {
    return Promise.all(listed.map(async (each) => ({ ...each, state: await this.#currentStateOf(each) })));
  }

  /** If a pause has caught the start of a command, Docker does not answer about that container until the pause ends. */
  async #currentStateOf({ id, state }: MountingContainer): Promise<ContainerState> {
    if (this.#isFrozen(id)) return "running";
    const call = { description: `inspect container ${id.slice(0, 12)}`, timeoutMs: INSPECT_TIMEOUT_MS };
    const json = await ignoreEngineErrors(this.#http.json(`/containers/${id}/json`, call), ["not_found", "timeout"]);
    return json === undefined ? state : ((json as ContainerInspectJson).State.Status as ContainerState);
  }
}

function volumePath(name: string): string {
  return `/volumes/${encodeURIComponent(name)}`;
}

function readVolume({ Name, Mountpoint, Driver, Labels, Options }: VolumeJson): EngineVolume {
  return { name: Name, path: Mountpoint, driver: Driver, labels: Labels ?? {}, options: Options ?? {} };
}
