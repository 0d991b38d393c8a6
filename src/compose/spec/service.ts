// Converts one service of the merged Compose file into a service spec. Unordered lists are sorted, so that the spec
// hash does not depend on their order in the file. Pure except for reading the files that the service refers to.

import { withExposedPorts } from "#core/assignments/readiness-ports.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { isImageName } from "#core/model/services/image-name.ts";
import { builtImageName } from "#core/model/services/image.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import {
  DEFAULT_STOP_GRACE_MS,
  type ContainerSpec,
  DEFAULT_SETTLE_MS,
  type HealthSpec,
  isJobMode,
  type PullPolicy,
  type EndpointSpec,
  type ServiceMode,
  type ServiceSpec,
  type TaskTemplate,
  type RuntimeOptions,
} from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import type { ServiceContext } from "../resources/service-context.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { readFields } from "../values/fields.ts";
import type { SpecPart, KeyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";
import { parsePortRange } from "../values/values.ts";
import { readIngress } from "../x-davit/ingress.ts";
import { DEFAULT_JOB_RESTART_POLICY, readJobKeys, readJob } from "../x-davit/job.ts";
import { readAccessPolicy } from "../x-davit/policy.ts";
import { withProgramFiles } from "../x-davit/program.ts";
import { readScale } from "../x-davit/scale.ts";
import { readOnLeaseLost, readPlacementOptions } from "../x-davit/service.ts";
import { readUpdateExtension } from "../x-davit/update.ts";
import { readMode, readPlacement, readResources, readRestart, readUpdate, readAutomatic } from "./deploy.ts";
import { readDeviceRequests } from "./device-requests.ts";
import { readEnvFiles, readLabelFiles } from "./env-files.ts";
import { readHealth } from "./health.ts";
import { readHooks } from "./hooks.ts";
import { readMounts, readTmpfs } from "./mounts.ts";
import { mainServiceKeyOf, readAttachments, readNetworkMode } from "./networks.ts";
import { comparePorts, readPorts } from "./ports.ts";

const SERVICE_KEY_PATTERN = "services.*";

export function readService(context: ServiceContext, name: string, map: MapNode): ServiceSpec {
  const { reader, stack } = context;
  const path = `services.${name}`;
  reader.checkKeys(map, path, SERVICE_KEY_PATTERN);
  const deploy = reader.section(get(map, "deploy"), `${path}.deploy`, `${SERVICE_KEY_PATTERN}.deploy`);
  const extension = reader.section(get(map, "x-davit"), `${path}.x-davit`, `${SERVICE_KEY_PATTERN}.x-davit`);
  const jobKeys = readJobKeys(reader, extension, path);
  const mode = readMode(reader, map, deploy, jobKeys, path);
  const fullName = `${stack}_${name}`;
  const { health, imageCheck } = readHealth(reader, get(map, "healthcheck"), get(extension, "health"), path);
  const template = readTemplate(context, { map, deploy, extension, path, fullName, isJob: isJobMode(mode) }, health);
  const exposed = exposedPorts(reader, map, path, template);
  const ingress = readIngress(reader, get(extension, "ingress"), `${path}.x-davit.ingress`, {
    exposed,
    declared: clientPorts(exposed, template, []),
  });
  const ports = clientPorts(exposed, template, ingress ?? []);
  const replicasNode = get(deploy, "replicas") ?? get(map, "scale");
  const scaling = readScale(reader, get(extension, "scale"), `${path}.x-davit.scale`, { mode, replicasNode, ports });
  const spec: ServiceSpec = {
    name: fullName,
    stack,
    labels: reader.textMap(get(deploy, "labels"), `${path}.deploy.labels`),
    mode,
    ...(isJobMode(mode) ? { job: readJob(context, jobKeys, path) } : {}),
    template,
    ...optionalField("imageCheck", imageCheck),
    ...readEndpoint(context, { map, deploy, extension, path, fullName, hasDnsNames: hasDnsNames(mode, template) }),
    update: readUpdatePolicy(reader, deploy, extension, "update", path),
    rollback: readUpdatePolicy(reader, deploy, extension, "rollback", path),
    ...(!isJobMode(mode) && {
      automatic: readAutomatic(deploy),
      hasDefaultRestart: get(map, "restart") === undefined && get(deploy, "restart_policy") === undefined,
    }),
    ...optionalField("ingress", ingress),
    ...scaling,
    ...readExtensionFields(context, "spec", extension, path),
  };
  return withExposedPorts(spec, exposed);
}

/** Reads the simple x-davit keys that map to a field of the given spec part. */
function readExtensionFields(
  { reader, keys }: ServiceContext,
  part: SpecPart,
  extension: MapNode | undefined,
  path: string,
) {
  return readFields(reader, keys.childrenOf(`${SERVICE_KEY_PATTERN}.x-davit`), part, extension, `${path}.x-davit`);
}

/** Returns the exposed, published and ingress TCP ports, in ascending order. */
function clientPorts(
  exposed: readonly number[],
  { ports }: TaskTemplate,
  ingress: readonly IngressSpec[],
): readonly number[] {
  const published = ports.filter(({ protocol }) => protocol === "tcp").map(({ target }) => target);
  return [...new Set([...exposed, ...published, ...ingress.map(({ port }) => port)])].toSorted((a, b) => a - b);
}

/** Checks whether other services can reach the containers by a DNS name. */
function hasDnsNames(mode: ServiceMode, { container }: TaskTemplate): boolean {
  return !isJobMode(mode) && container.networkMode === undefined;
}

/**
 * Reads the endpoint settings of a service into the spec field `reach`. Omits the field if all settings are defaults.
 */
function readEndpoint(
  context: ServiceContext,
  parts: Omit<ServiceParts, "isJob"> & { readonly hasDnsNames: boolean },
): { readonly reach?: EndpointSpec } {
  const { reader, stack, fullServiceNameOf } = context;
  const { map, deploy, extension, path, fullName } = parts;
  const name = reader.text(get(map, "container_name"), `${path}.container_name`) ?? "";
  const isExtraName = !["", fullName, fullName.slice(stack.length + 1)].includes(name);
  const mode = reader.oneOf(get(deploy, "endpoint_mode"), `${path}.deploy.endpoint_mode`, ["vip", "dnsrr"]);
  const endpoint: EndpointSpec = {
    ...(isExtraName && parts.hasDnsNames ? { names: [name] } : {}),
    ...(mode === "dnsrr" ? { endpointMode: mode } : {}),
    ...readExtensionFields(context, "reach", extension, path),
    ...readAccessPolicy(reader, get(extension, "policy"), `${path}.x-davit.policy`, fullServiceNameOf),
  };
  return Object.keys(endpoint).length === 0 ? {} : { reach: endpoint };
}

function readUpdatePolicy(
  reader: ComposeReader,
  deploy: MapNode | undefined,
  extension: MapNode | undefined,
  key: "update" | "rollback",
  path: string,
): UpdatePolicy {
  return readUpdateExtension(reader, readUpdate(reader, deploy, `${key}_config`, path), extension, deploy, key, path);
}

type ServiceParts = {
  readonly map: MapNode;
  readonly deploy: MapNode | undefined;
  readonly extension: MapNode | undefined;
  readonly path: string;
  readonly fullName: string;
  readonly isJob: boolean;
};

function readTemplate(context: ServiceContext, parts: ServiceParts, health: HealthSpec): TaskTemplate {
  const { reader } = context;
  const { map, deploy, extension, path, fullName, isJob } = parts;
  const { container: baseContainer, platform } = withProgramFiles(
    context,
    map,
    path,
    readContainer(context, map, path, fullName),
  );
  const mainKey = mainServiceKeyOf(map);
  const secretEnv = get(extension, "secret_env");
  const container = {
    ...baseContainer,
    ...context.secrets.readVariables(secretEnv, `${path}.x-davit.secret_env`, baseContainer.env),
  };
  if (container.networkMode === "none" && "port" in health.probe)
    reader.reportProblem(
      map.at,
      `${path}.x-davit.health`,
      "cannot be combined with 'network_mode: none', because nothing can reach the container",
    );
  const resources = readResources(reader, map, deploy, path);
  const placement = readPlacement(reader, map, deploy, path);
  return {
    container,
    resources,
    placement: {
      ...placement,
      ...(platform !== undefined && placement.platforms.length === 0 && { platforms: [platform] }),
      ...readPlacementOptions(reader, extension, `${path}.x-davit`, fullName, context.fullServiceNameOf),
      ...readExtensionFields(context, "placement", extension, path),
      ...(mainKey === undefined ? {} : { with: `${context.stack}_${mainKey}` }),
    },
    restart: readRestart(reader, map, deploy, path, isJob ? DEFAULT_JOB_RESTART_POLICY : undefined),
    health,
    ports: (container.networkMode === undefined ? readPorts(reader, get(map, "ports"), `${path}.ports`) : []).toSorted(
      comparePorts,
    ),
    networks:
      container.networkMode === undefined
        ? readAttachments(reader, map, `${path}.networks`, context.networkName, context.networkKeys)
        : [],
    settleMs: DEFAULT_SETTLE_MS,
    ...readExtensionFields(context, "template", extension, path),
    ...readOnLeaseLost(reader, extension, `${path}.x-davit`),
  };
}

function readContainer(context: ServiceContext, map: MapNode, path: string, fullName: string): ContainerSpec {
  const { reader, environment, keys } = context;
  const rows = keys.childrenOf(SERVICE_KEY_PATTERN);
  const field = (key: string): readonly [ComposeNode | undefined, string] => [get(map, key), `${path}.${key}`];
  checkExpose(reader, ...field("expose"));
  const networkMode = readNetworkMode(reader, map, path);
  const postStart = readHooks(reader, ...field("post_start"), "post_start", environment);
  const preStop = readHooks(reader, ...field("pre_stop"), "pre_stop", environment);
  return {
    image: readImage(reader, map, path) ?? builtImageName(fullName),
    pullPolicy: readPullPolicy(reader, ...field("pull_policy")),
    env: readEnvironment(context, map, path),
    labels: { ...readLabelFiles(context, ...field("label_file")), ...reader.textMap(...field("labels")) },
    mounts: readAllMounts(context, map, path),
    stopGraceMs: reader.duration(...field("stop_grace_period")) ?? DEFAULT_STOP_GRACE_MS,
    runtime: readRuntime(reader, rows, map, path),
    ...readFields(reader, rows, "container", map, path),
    ...optionalField("networkMode", networkMode),
    ...optionalField("postStart", postStart),
    ...optionalField("preStop", preStop),
  };
}

function readImage(reader: ComposeReader, map: MapNode, path: string): string | undefined {
  const node = get(map, "image");
  const image = reader.text(node, `${path}.image`);
  if (image === undefined && nonNull(get(map, "build")) === undefined)
    reader.reportProblem(map.at, path, "needs image");
  if (image !== undefined && !isImageName(image))
    reader.reportProblem(
      node?.at ?? map.at,
      `${path}.image`,
      `'${image}' is not the name of an image, such as registry.example.org/team/app:1.2${image === image.toLowerCase() ? "" : ": only the tag may have capitals"}`,
    );
  return image;
}

/** Returns all mounts, sorted by target. Reports a problem if two mounts have the same target. */
function readAllMounts(context: ServiceContext, map: MapNode, path: string): readonly Mount[] {
  const { reader, configs, secrets } = context;
  const mountContext = { ...context, service: path.slice("services.".length) };
  const mounts = [
    ...dedupeMountsByTarget(
      reader,
      map,
      "volumes",
      path,
      readMounts(mountContext, get(map, "volumes"), `${path}.volumes`),
    ),
    ...dedupeMountsByTarget(reader, map, "tmpfs", path, readTmpfs(reader, get(map, "tmpfs"), `${path}.tmpfs`)),
    ...configs.readMounts(get(map, "configs"), `${path}.configs`),
    ...secrets.readMounts(get(map, "secrets"), `${path}.secrets`),
  ];
  const targets = new Set<string>();
  for (const { target } of mounts) {
    if (targets.has(target)) reader.reportProblem(map.at, path, `has two mounts at ${target}`);
    targets.add(target);
  }
  return mounts.sort((a, b) => (a.target < b.target ? -1 : 1));
}

/** If two mounts in one list have the same target, the later one wins, as in merged files. */
function dedupeMountsByTarget<Kind extends Mount>(
  reader: ComposeReader,
  map: MapNode,
  key: string,
  path: string,
  mounts: readonly Kind[],
): readonly Kind[] {
  const byTarget = new Map(mounts.map((mount) => [mount.target, mount]));
  for (const mount of mounts)
    if (byTarget.get(mount.target) !== mount)
      reader.reportWarning(
        map.entries.get(key)?.keyAt ?? map.at,
        `${path}.${key}`,
        `has two mounts at ${mount.target}: the last one is used`,
      );
  return [...byTarget.values()];
}

function readPullPolicy(reader: ComposeReader, node: ComposeNode | undefined, path: string): PullPolicy {
  const text = reader.text(node, path);
  if (node !== undefined && text !== undefined && /^(daily|weekly|every_.+)$/.test(text)) {
    reader.reportProblem(node.at, path, `'${text}' is not supported yet: use 'always' or 'missing'`);
    return "missing";
  }
  const policy = reader.oneOf(node, path, ["missing", "if_not_present", "always", "never", "build"]);
  if (policy === "build" && node !== undefined)
    reader.reportProblem(
      node.at,
      path,
      "'build' is not supported, because nodes do not build images: use `davit deploy --build`, which builds them on this machine and pushes them",
    );
  return policy === "always" || policy === "never" ? policy : "missing";
}

/**
 * Applies env files first, then `environment`. An entry without a value gets its value from the CLI's environment. If
 * the CLI's environment does not have the variable either, the variable is removed.
 */
function readEnvironment(context: ServiceContext, map: MapNode, path: string): Readonly<Record<string, string>> {
  const env: Record<string, string> = { ...readEnvFiles(context, get(map, "env_file"), `${path}.env_file`) };
  for (const [name, value] of context.reader.pairs(get(map, "environment"), `${path}.environment`)) {
    const resolved = value ?? context.environment[name];
    if (resolved === undefined) delete env[name];
    else env[name] = resolved;
  }
  return env;
}

/**
 * Returns the declared TCP ports: those in `expose` plus the published ones. Without `expose`, the full set is unknown
 * and the result is empty.
 */
function exposedPorts(reader: ComposeReader, map: MapNode, path: string, { ports }: TaskTemplate): readonly number[] {
  const ranges = reader
    .textList(get(map, "expose"), `${path}.expose`)
    .filter((text) => !text.endsWith("/udp"))
    .flatMap((text) => parsePortRange(text.replace(/\/tcp$/, "")) ?? []);
  if (ranges.length === 0) return [];
  const exposed = ranges.flatMap(({ from, to }) => Array.from({ length: to - from + 1 }, (_, index) => from + index));
  return [...exposed, ...ports.filter(({ protocol }) => protocol === "tcp").map(({ target }) => target)];
}

function checkExpose(reader: ComposeReader, node: ComposeNode | undefined, path: string): void {
  for (const text of reader.textList(node, path))
    if (parsePortRange(text.replace(/\/(tcp|udp)$/, "")) === undefined && node !== undefined)
      reader.reportProblem(node.at, path, `'${text}' is not a port or a range of them`);
}

/** Reads the engine's options, each as its key's row says. Only device requests come from two keys. */
function readRuntime(
  reader: ComposeReader,
  rows: ReadonlyMap<string, KeyRow>,
  service: MapNode,
  path: string,
): RuntimeOptions {
  const options = readFields(reader, rows, "runtime", service, path);
  const deviceRequests = readDeviceRequests(reader, service, path);
  return { ...options, ...(deviceRequests === undefined ? {} : { deviceRequests }) };
}
