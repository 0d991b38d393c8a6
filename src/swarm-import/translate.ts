// Translates a Swarm into one Compose file for each stack, and lists what differs in davit. Each field of a service is
// either written to the file or listed as a difference. Pure.

import type { SwarmService } from "#docker-api/swarm-types.ts";
import { containerKeys } from "./container.ts";
import { deployKeys } from "./deploy.ts";
import { declaresVolume, findNetwork, type Owners, type StackNames, StackObjects } from "./stack-objects.ts";
import { attachmentsOf, isReplicated, stackOf, type Swarm, userLabels } from "./swarm.ts";
import { type AddDifference, type Fields, KeyAllocator, reportUnsupported, shortName, withoutEmpty } from "./values.ts";

/** The stack for the services of `docker service create`. */
const STANDALONE_STACK = "standalone";

export type ImportedStack = {
  readonly name: string;
  readonly compose: Fields;
  /**
   * A second Compose file, with which a deployment creates the volumes and starts nothing. Undefined if no replicated
   * service has a volume.
   */
  readonly stopped: Fields | undefined;
  /** The contents of the configs in base64, by their path from the stack's folder. */
  readonly configFiles: ReadonlyMap<string, string>;
};

export type Difference = { readonly subject: string; readonly text: string };

export type Translation = {
  /** In the order of deployment. */
  readonly stacks: readonly ImportedStack[];
  /** The secrets that belong to no single stack. */
  readonly sharedSecrets: readonly string[];
  readonly differences: readonly Difference[];
};

type Stack = StackNames & { readonly services: readonly SwarmService[] };

export function translateSwarm(swarm: Swarm): Translation {
  const differences: Difference[] = [];
  const differenceAdderFor = (subject: string) => (text: string) => void differences.push({ subject, text });
  const stacks = inDeploymentOrder(swarm, groupByStack(swarm.services));
  const owners = ownersOf(swarm, stacks);
  const imported = stacks.map((stack) => translateStack(swarm, owners, stack, differenceAdderFor));
  reportUnusedObjects(swarm, differenceAdderFor);
  for (const network of swarm.networks) {
    const [owner, creator] = [stacks.find(({ name }) => name === owners.ofNetwork(network)), stackOf(network.Labels)];
    if (owner !== undefined && creator !== undefined && owner.swarmName !== creator)
      differenceAdderFor(`network ${network.Name}`)(
        `the stack ${owner.name} now declares it instead of ${creator}, because ${owner.name} is deployed first`,
      );
  }
  const secrets = new Set(swarm.services.flatMap(secretNamesOf));
  const sharedSecrets = [...secrets].filter((name) => owners.ofSecret(name) === undefined).toSorted();
  return { stacks: imported, sharedSecrets, differences };
}

function groupByStack(services: readonly SwarmService[]): readonly Stack[] {
  const sorted = services.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  const groups = [...Map.groupBy(sorted, ({ Spec }) => stackOf(Spec.Labels))];
  const keys = new KeyAllocator();
  // Each stack gets a folder with its name, so reserve "secrets", the folder for the values of secrets. The Swarm's
  // stacks are named before the stack for standalone services, so that they keep their names.
  keys.keyOf("/", "secrets");
  return groups
    .toSorted(([a], [b]) => Number(a === undefined) - Number(b === undefined))
    .map(([swarmName, members]) => {
      const preferred = (swarmName ?? STANDALONE_STACK).toLowerCase().replaceAll(".", "_");
      return { name: keys.keyOf(swarmName ?? "", preferred), swarmName, services: members };
    });
}

/**
 * Stacks in which a replicated service has a volume (those that get a stopped.yaml) are deployed before all others.
 * Within each group, those that declare all their volumes come first, then those that use no network of another stack.
 */
function inDeploymentOrder(swarm: Swarm, stacks: readonly Stack[]): readonly Stack[] {
  const rankOf = (stack: Stack): number => {
    const hasExternalVolume = stack.services.flatMap(volumeMountsOf).some((mount) => !declaresVolume(stack, mount));
    return (hasReplicatedVolume(stack) ? 0 : 2) + Number(hasExternalVolume || stack.swarmName === undefined);
  };
  const usesOtherNetwork = ({ services, swarmName }: Stack): number =>
    Number(
      services
        .flatMap(attachmentsOf)
        .some(({ Target = "" }) => (stackOf(findNetwork(swarm, Target)?.Labels) ?? swarmName) !== swarmName),
    );
  return stacks.toSorted((a, b) => rankOf(a) - rankOf(b) || usesOtherNetwork(a) - usesOtherNetwork(b));
}

function hasReplicatedVolume({ services }: Stack): boolean {
  return services.some((service) => isReplicated(service) && volumeMountsOf(service).length > 0);
}

/** Only the first stack that uses an object can declare it: davit refuses a declaration of what exists already. */
function ownersOf(swarm: Swarm, stacks: readonly Stack[]): Owners {
  const usersOf = (uses: (service: SwarmService, stack: Stack) => boolean): readonly Stack[] =>
    stacks.filter((stack) => stack.services.some((service) => uses(service, stack)));
  return {
    ofVolume: (source) => {
      const mountsIn = (service: SwarmService) => volumeMountsOf(service).filter(({ Source }) => Source === source);
      const [first] = usersOf((service) => mountsIn(service).length > 0);
      return first?.services.flatMap(mountsIn).some((mount) => declaresVolume(first, mount)) ? first.name : undefined;
    },
    ofNetwork: (network) => {
      const [first] = usersOf((service) =>
        attachmentsOf(service).some(({ Target = "" }) => findNetwork(swarm, Target) === network),
      );
      // An external network cannot have labels or `internal`. So a network with those settings is always declared by
      // the first stack that uses it.
      const hasSettings = network.Internal === true || Object.keys(userLabels(network.Labels)).length > 0;
      return hasSettings || first?.swarmName === stackOf(network.Labels) ? first?.name : undefined;
    },
    ofSecret: (name) => {
      const creator = stackOf(swarm.secrets.find(({ Spec }) => Spec.Name === name)?.Spec.Labels);
      const [user, ...others] = usersOf((service) => secretNamesOf(service).includes(name));
      return creator !== undefined && user?.swarmName === creator && others.length === 0 ? user.name : undefined;
    },
  };
}

function translateStack(
  swarm: Swarm,
  owners: Owners,
  stack: Stack,
  differenceAdderFor: (subject: string) => AddDifference,
): ImportedStack {
  const objects = new StackObjects(swarm, owners, stack);
  const keys = new KeyAllocator();
  const keyOf = (service: SwarmService): string =>
    keys.keyOf(service.ID, shortName(nameOf(service), stack.swarmName).toLowerCase());
  const mapServices = (translate: (service: SwarmService) => Fields): Fields =>
    Object.fromEntries(stack.services.map((service) => [keyOf(service), translate(service)]));
  const services = mapServices((service) => {
    const [key, oldName] = [keyOf(service), nameOf(service)];
    const addDifference = differenceAdderFor(oldName);
    const isRenamed = oldName !== `${stack.name}_${key}`;
    if (isRenamed) addDifference(`it is now called ${stack.name}_${key}. Other services still find it by its old name`);
    const oldNames = isRenamed ? [oldName.toLowerCase()] : [];
    return translateService(swarm, service, { objects, key, oldNames }, addDifference);
  });
  // Global services and jobs have no number of replicas that stops them, so they get a profile that is not active.
  const stopped = mapServices((service) =>
    isReplicated(service) ? { deploy: { replicas: 0 } } : { profiles: ["later"] },
  );
  return {
    name: stack.name,
    compose: { name: stack.name, services, ...objects.sections },
    stopped: hasReplicatedVolume(stack) ? { services: stopped } : undefined,
    configFiles: objects.configFiles,
  };
}

function translateService(
  swarm: Swarm,
  service: SwarmService,
  { objects, ...names }: { readonly objects: StackObjects; readonly key: string; readonly oldNames: readonly string[] },
  addDifference: AddDifference,
): Fields {
  const { TaskTemplate = {}, ...spec } = service.Spec;
  const { ContainerSpec = {}, LogDriver, Runtime = "container", ...template } = TaskTemplate;
  const { Mounts = [], Secrets = [], Configs = [], ...container } = ContainerSpec;
  reportUnsupported(
    addDifference,
    "Spec",
    omit(spec, "Name Labels Mode UpdateConfig RollbackConfig Networks EndpointSpec"),
  );
  reportUnsupported(
    addDifference,
    "TaskTemplate",
    omit(template, "Resources RestartPolicy Placement Networks ForceUpdate"),
  );
  if (Runtime !== "container") addDifference(`its runtime is '${Runtime}', but davit runs only containers`);
  if (/^(rollback_)?(updating|paused|started)$/.test(service.UpdateStatus?.State ?? ""))
    addDifference("its last update has not completed. The file has the version that this update was to bring");
  if (Object.keys(spec.Labels ?? {}).some((label) => /^(traefik|caddy)\b/.test(label)))
    addDifference("a proxy cannot read its labels from a Swarm any more. Write its routes in x-davit.ingress");
  return withoutEmpty({
    ...containerKeys(container, addDifference),
    ...objects.networkKeys(attachmentsOf(service), names, addDifference),
    ...objects.mountKeys(Mounts, addDifference),
    secrets: Secrets.map((secret) => objects.secretMount(secret, addDifference)),
    configs: Configs.flatMap((config) => objects.configMount(config, addDifference)),
    logging: LogDriver?.Name ? withoutEmpty({ driver: LogDriver.Name, options: LogDriver.Options }) : undefined,
    ...deployKeys(service, swarm.nodes, addDifference),
  });
}

function reportUnusedObjects(swarm: Swarm, differenceAdderFor: (subject: string) => AddDifference): void {
  const { services, networks, secrets, configs } = swarm;
  const usedNetworks = services.flatMap(attachmentsOf).map(({ Target = "" }) => findNetwork(swarm, Target));
  const usedConfigs = services.flatMap(({ Spec }) => Spec.TaskTemplate?.ContainerSpec?.Configs ?? []);
  const usedSecrets = services.flatMap(secretNamesOf);
  const leaveOut = (kind: string, name = ""): void =>
    differenceAdderFor(`${kind} ${name}`)("no service uses it, so it is left out");
  for (const network of networks.filter(({ Driver, Ingress }) => Driver === "overlay" && Ingress !== true)) {
    if (!usedNetworks.includes(network)) leaveOut("network", network.Name);
    else if (network.Attachable === true)
      differenceAdderFor(`network ${network.Name}`)(
        "containers of docker run cannot join it any more: use `davit run`",
      );
  }
  for (const { Spec } of secrets) if (!usedSecrets.includes(Spec.Name ?? "")) leaveOut("secret", Spec.Name);
  for (const { Spec } of configs)
    if (!usedConfigs.some(({ ConfigName }) => ConfigName === Spec.Name)) leaveOut("config", Spec.Name);
}

/** `names` has spaces between the names. */
function omit(fields: object, names: string): object {
  return Object.fromEntries(Object.entries(fields).filter(([name]) => !names.split(" ").includes(name)));
}

function nameOf({ ID, Spec }: SwarmService): string {
  return Spec.Name ?? ID;
}

function volumeMountsOf({ Spec }: SwarmService) {
  return (Spec.TaskTemplate?.ContainerSpec?.Mounts ?? []).filter(({ Type, Source }) => Type === "volume" && Source);
}

function secretNamesOf({ Spec }: SwarmService): readonly string[] {
  return (Spec.TaskTemplate?.ContainerSpec?.Secrets ?? []).map(({ SecretName = "" }) => SecretName);
}
