// Translates the references of Swarm services to networks, volumes, secrets and configs, and collects the declarations
// that a stack's Compose file needs for them. Networks and volumes keep their full names. Pure.

import type {
  SwarmAttachment,
  SwarmConfigReference,
  SwarmFile,
  SwarmMount,
  SwarmNetwork,
  SwarmSecretReference,
} from "#docker-api/swarm-types.ts";
import { stackOf, type Swarm, userLabels } from "./swarm.ts";
import {
  type AddDifference,
  type Fields,
  formatSize,
  ifSet,
  KeyAllocator,
  reportUnsupported,
  shortName,
  withoutEmpty,
} from "./values.ts";

const DEFAULT_FILE_MODE = 0o444;
const SLOT_PLACEHOLDER = /[_.-]?\{\{\s*\.Task\.Slot\s*\}\}/;

/** Tells which stack declares an object that several stacks use. The others refer to it as external. */
export type Owners = {
  /** Returns undefined for a volume that is external in all stacks. */
  readonly ofVolume: (source: string) => string | undefined;
  readonly ofNetwork: (network: SwarmNetwork) => string | undefined;
  /** Returns undefined for a secret that `davit secret create` has to create. */
  readonly ofSecret: (name: string) => string | undefined;
};

/** `name` is the stack's name in davit. `swarmName` is undefined for the services that belong to no stack. */
export type StackNames = { readonly name: string; readonly swarmName: string | undefined };

/**
 * Returns the name in davit. A volume with `{{.Task.Slot}}` in its name becomes a per-replica volume: each replica gets
 * its own.
 */
export function volumeName(source: string): { readonly name: string; readonly isPerReplica: boolean } {
  return {
    name: source.replace(SLOT_PLACEHOLDER, "").replace(/^[_.-]+/, ""),
    isPerReplica: SLOT_PLACEHOLDER.test(source),
  };
}

/** Returns the path of the file with a secret's value, relative to the import's output folder. */
export function secretPath(name: string): string {
  return `secrets/${encodeURIComponent(name)}`;
}

/** Holds one top-level section of a Compose file. */
class Section {
  readonly #keys = new KeyAllocator();
  readonly #declarations = new Map<string, Fields>();
  readonly #stack: StackNames;

  constructor(stack: StackNames) {
    this.#stack = stack;
  }

  get fields(): Fields {
    return Object.fromEntries(this.#declarations);
  }

  keyOf(name: string): string {
    // The key "default" would be taken for the stack's own network.
    const preferred = name === "default" ? "default-network" : shortName(name, this.#stack.swarmName);
    return this.#keys.keyOf(name, preferred);
  }

  /** Declares an object, unless it is declared already, and returns its key. */
  declare(name: string, fields: Fields): string {
    const key = this.keyOf(name);
    if (!this.#declarations.has(key)) this.#declarations.set(key, withoutEmpty(fields));
    return key;
  }

  /** Like `declare`, for an object that keeps its full name. It is external unless this stack is its owner. */
  declareNamed(name: string, owner: string | undefined, fields: Fields): string {
    const key = this.keyOf(name);
    if (owner !== this.#stack.name)
      return this.declare(name, { external: true, name: key === name ? undefined : name });
    return this.declare(name, { name: name === `${owner}_${key}` ? undefined : name, ...fields });
  }
}

export class StackObjects {
  /** The contents of the configs in base64, by their path from the stack's folder. */
  readonly configFiles = new Map<string, string>();
  readonly #swarm: Swarm;
  readonly #owners: Owners;
  readonly #stack: StackNames;
  readonly #sections: Readonly<Record<"networks" | "volumes" | "secrets" | "configs", Section>>;

  constructor(swarm: Swarm, owners: Owners, stack: StackNames) {
    this.#swarm = swarm;
    this.#owners = owners;
    this.#stack = stack;
    const section = (): Section => new Section(stack);
    this.#sections = { networks: section(), volumes: section(), secrets: section(), configs: section() };
  }

  /** The top-level sections for all references so far. */
  get sections(): Fields {
    return withoutEmpty(Object.fromEntries(Object.entries(this.#sections).map(([key, { fields }]) => [key, fields])));
  }

  /**
   * Returns the key `networks` or `network_mode`. `oldNames` are the names that a renamed service had in the Swarm.
   * They become aliases, so that they still resolve.
   */
  networkKeys(
    attachments: readonly SwarmAttachment[],
    service: { readonly key: string; readonly oldNames: readonly string[] },
    addDifference: AddDifference,
  ): Fields {
    const entries: (readonly [string, Fields])[] = [];
    for (const { Target = "", Aliases = [], ...unsupported } of attachments) {
      reportUnsupported(addDifference, "Networks", unsupported);
      const network = findNetwork(this.#swarm, Target);
      if (network?.Driver === "host") return { network_mode: "host" };
      if (network?.Driver !== "overlay") {
        const driver = network === undefined ? "it does not exist" : `davit has no driver '${network.Driver}'`;
        addDifference(`the network ${network?.Name ?? Target} is left out: ${driver}`);
        continue;
      }
      const aliases = [...new Set([...Aliases, ...service.oldNames])].filter((alias) => alias !== service.key);
      const fields = { internal: ifSet(network.Internal), labels: userLabels(network.Labels) };
      const key = this.#sections.networks.declareNamed(network.Name, this.#owners.ofNetwork(network), fields);
      entries.push([key, withoutEmpty({ aliases })]);
    }
    // In a Swarm, no other service reaches a service without networks. In a Compose file it would join "default".
    if (entries.length === 0) {
      const name = `${this.#stack.name}_only-${service.key}`;
      return { networks: [this.#sections.networks.declareNamed(name, this.#stack.name, {})] };
    }
    const hasAliases = entries.some(([, fields]) => "aliases" in fields);
    return { networks: hasAliases ? Object.fromEntries(entries) : entries.map(([key]) => key) };
  }

  /** Returns the keys `volumes` and `tmpfs`. */
  mountKeys(mounts: readonly SwarmMount[], addDifference: AddDifference): Fields {
    const volumes: unknown[] = [];
    const tmpfs: string[] = [];
    for (const mount of mounts) {
      const { Type = "bind", Target } = mount;
      if (Type === "volume") volumes.push(this.#volumeMount(mount, addDifference));
      else if (Type === "bind") volumes.push(bindMount(mount, addDifference));
      else if (Type === "tmpfs") tmpfs.push(tmpfsMount(mount));
      else addDifference(`the mount at ${Target} is left out: davit has no mounts of type '${Type}'`);
    }
    return withoutEmpty({ volumes, tmpfs });
  }

  secretMount({ SecretName: name = "", File }: SwarmSecretReference, addDifference: AddDifference): unknown {
    const { Labels, Templating } = this.#swarm.secrets.find(({ Spec }) => Spec.Name === name)?.Spec ?? {};
    if (Templating?.Name) addDifference(`the secret ${name} is a template, which davit does not fill in`);
    const fields = { file: `../${secretPath(name)}`, labels: userLabels(Labels) };
    const key = this.#sections.secrets.declareNamed(name, this.#owners.ofSecret(name), fields);
    return fileMount(key, { Name: name, ...File });
  }

  /** Returns no mount for a config that is not a file. */
  configMount({ ConfigName: name = "", File }: SwarmConfigReference, addDifference: AddDifference): readonly unknown[] {
    const config = this.#swarm.configs.find(({ Spec }) => Spec.Name === name);
    if (config === undefined || !File) {
      addDifference(`the config ${name} is left out: ${File ? "it does not exist" : "it is not mounted as a file"}`);
      return [];
    }
    const { Data = "", Labels, Templating } = config.Spec;
    if (Templating?.Name)
      addDifference(`the config ${name} is a template, which davit does not fill in: edit its file`);
    if (Object.keys(userLabels(Labels)).length > 0) addDifference(`the labels of the config ${name} are left out`);
    const path = `configs/${this.#sections.configs.keyOf(name)}`;
    this.configFiles.set(path, Data);
    return [fileMount(this.#sections.configs.declare(name, { file: `./${path}` }), { Name: name, ...File })];
  }

  #volumeMount({ Source, Target = "", ReadOnly, VolumeOptions }: SwarmMount, addDifference: AddDifference): unknown {
    const { NoCopy, Subpath, Labels, DriverConfig, ...unsupported } = VolumeOptions ?? {};
    reportUnsupported(addDifference, "VolumeOptions", unsupported);
    if (!Source) {
      reportUnsupported(addDifference, "VolumeOptions", { DriverConfig });
      addDifference(`the volume at ${Target} has no name. It starts empty, and davit then keeps its data`);
      return withoutEmpty({ type: "volume", target: Target, read_only: ifSet(ReadOnly) });
    }
    const { name, isPerReplica } = volumeName(Source);
    const driver = DriverConfig?.Name === "local" ? undefined : ifSet(DriverConfig?.Name);
    const owner = this.#owners.ofVolume(Source);
    if (owner === undefined && (driver ?? DriverConfig?.Options) !== undefined)
      addDifference(`the volume ${name} is external. Create it on the nodes, with its driver and options`);
    if (driver !== undefined) addDifference(`the volume ${name} needs the plugin ${driver} on the nodes`);
    const key = this.#sections.volumes.declareNamed(name, owner, {
      driver,
      driver_opts: DriverConfig?.Options,
      labels: userLabels(Labels),
      "x-davit": isPerReplica ? { per_replica: true } : undefined,
    });
    const volume = withoutEmpty({ nocopy: ifSet(NoCopy), subpath: ifSet(Subpath) });
    if (Object.keys(volume).length === 0 && !Target.includes(":")) return `${key}:${Target}${ReadOnly ? ":ro" : ""}`;
    return withoutEmpty({ type: "volume", source: key, target: Target, read_only: ifSet(ReadOnly), volume });
  }
}

export function findNetwork({ networks }: Swarm, idOrName: string): SwarmNetwork | undefined {
  return networks.find(({ Id, Name }) => Id === idOrName || Name === idOrName);
}

/** Whether the mount's stack declares the volume itself, and not as external. */
export function declaresVolume(stack: StackNames, { VolumeOptions }: SwarmMount): boolean {
  return stack.swarmName === undefined || stackOf(VolumeOptions?.Labels) !== undefined;
}

function bindMount({ Source = "", Target, ReadOnly, BindOptions }: SwarmMount, addDifference: AddDifference): Fields {
  const { Propagation, CreateMountpoint = false, ...unsupported } = BindOptions ?? {};
  reportUnsupported(addDifference, "BindOptions", unsupported);
  if (Source.endsWith("/docker.sock"))
    addDifference(`it mounts ${Source}. That Docker is in no Swarm, so it lists no services, tasks or nodes`);
  const bind = withoutEmpty({ create_host_path: CreateMountpoint, propagation: ifSet(Propagation) });
  return withoutEmpty({ type: "bind", source: Source, target: Target, read_only: ifSet(ReadOnly), bind });
}

function tmpfsMount({ Target = "", ReadOnly, TmpfsOptions }: SwarmMount): string {
  const { SizeBytes, Mode, Options = [] } = TmpfsOptions ?? {};
  const options = [
    ...(SizeBytes ? [`size=${formatSize(SizeBytes)}`] : []),
    ...(Mode ? [`mode=${(Mode & 0o7777).toString(8)}`] : []),
    ...(ReadOnly === true ? ["ro"] : []),
    ...Options.map((option) => option.join("=")),
  ];
  return options.length === 0 ? Target : `${Target}:${options.join(",")}`;
}

/** Returns the entry of a secret or config in a service. It is only the key if the file has the usual name and mode. */
function fileMount(source: string, { Name, UID, GID, Mode = DEFAULT_FILE_MODE }: SwarmFile): unknown {
  const options = withoutEmpty({
    target: Name === source ? undefined : Name,
    uid: UID === "0" ? undefined : ifSet(UID),
    gid: GID === "0" ? undefined : ifSet(GID),
    mode: Mode === DEFAULT_FILE_MODE ? undefined : `0${Mode.toString(8).padStart(3, "0")}`,
  });
  return Object.keys(options).length === 0 ? source : { source, ...options };
}
