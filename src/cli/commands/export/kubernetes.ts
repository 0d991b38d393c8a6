// Implements `davit export --kubernetes`, which converts a stack to Kubernetes manifests and lists every setting that
// cannot be converted. Needs no coordinator and no cluster.

import { type ComposeNode, get, type MapNode } from "#compose/tree/node.ts";
import { parsePortRange } from "#compose/values/values.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import type {
  ExportResult,
  ExportedPort,
  ExportOptions,
  IngressRoute,
  PublishMode,
} from "#kubernetes/base/manifest.ts";
import { type CliContext, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag, parsedFlag, repeatableFlag } from "../../base/flags.ts";
import { type ComposeFlags, readCompose } from "../../operations/load/compose-files.ts";

export type KubernetesFlags = ComposeFlags & {
  readonly namespace?: string;
  readonly publish?: PublishMode;
  readonly ingressHost?: readonly IngressRoute[];
  readonly ingressClass?: string;
  readonly ingressTls?: string;
  readonly secretEnv?: readonly string[];
  readonly volumeSize?: string;
  readonly storageClass?: string;
  readonly networkPolicies: boolean;
  readonly imagePullSecret?: readonly string[];
  readonly output?: string;
  readonly strict: boolean;
  readonly json: boolean;
};

const DEFAULT_PUBLISH_MODE = "load-balancer";
const DEFAULT_VOLUME_SIZE = "1Gi";

export const KUBERNETES_FLAGS = {
  namespace: parsedFlag("NS", parseNamespace, "namespace of the resources"),
  publish: {
    kind: "enum",
    values: ["load-balancer", "node-port", "cluster-ip"],
    brief: `type of the Services for published ports (default: ${DEFAULT_PUBLISH_MODE})`,
    optional: true,
  },
  ingressHost: {
    kind: "parsed",
    parse: parseRoute,
    variadic: true,
    optional: true,
    brief: "add an Ingress rule from a host name to a service",
    placeholder: "HOST=SERVICE[:PORT]",
  },
  ingressClass: parsedFlag("CLASS", parseKubernetesName, "class of the Ingress"),
  ingressTls: parsedFlag("SECRET", parseKubernetesName, "Secret with the certificate of the host names"),
  secretEnv: repeatableFlag("NAME", "put this environment variable into a Secret"),
  volumeSize: parsedFlag("SIZE", parseSize, `size of each PersistentVolumeClaim (default: ${DEFAULT_VOLUME_SIZE})`),
  storageClass: parsedFlag("CLASS", parseKubernetesName, "storage class of the claims (default: the cluster's)"),
  networkPolicies: booleanFlag("add NetworkPolicies that isolate services without a common network"),
  imagePullSecret: {
    kind: "parsed",
    parse: parseKubernetesName,
    variadic: true,
    optional: true,
    brief: "Secret with the login of a private registry",
    placeholder: "SECRET",
  },
  strict: booleanFlag("fail if anything cannot be converted"),
} as const;

export async function exportToKubernetes(context: CliContext, flags: KubernetesFlags): Promise<void> {
  const { stack, merged } = await readCompose(context, flags);
  const { exportStack: convertStack } = await import("#kubernetes/export.ts");
  const result = convertStack(stack, toExportOptions(flags, stack, merged));
  if (flags.strict) throwIfIncomplete(stack, result);
  await outputManifests(context, flags, result);
}

async function outputManifests(
  context: CliContext,
  flags: KubernetesFlags,
  { manifests, notes }: ExportResult,
): Promise<void> {
  const { formatManifests, formatNote } = await import("#kubernetes/print.ts");
  if (flags.json) return printJson(context, { manifests, notes });
  for (const conversionNote of notes) printInfo(context, `not converted: ${formatNote(conversionNote)}`);
  if (flags.output === undefined) context.process.stdout.write(formatManifests(manifests, notes));
  else {
    const { writeManifests } = await import("./manifest-files.ts");
    const { staleFiles: stale } = writeManifests(context.cwd, flags.output, manifests, notes);
    for (const name of stale)
      printInfo(
        context,
        `warning: ${flags.output}/${name} comes from an earlier export and is no longer needed: delete it`,
      );
    printResult(context, `wrote ${manifests.length} manifests. Next: \`kubectl apply -f ${flags.output}\``);
  }
}

function throwIfIncomplete(stack: StackSpec, { notes }: ExportResult): void {
  if (notes.length === 0) return;
  const count = `${notes.length} ${notes.length === 1 ? "setting" : "settings"}`;
  throw new DavitError("not_supported", `cannot export ${stack.name} completely: ${count} cannot be converted`, {
    details: notes.map(({ at, message, hint }) => ({ where: at, message, hint })),
    hint: "leave out --strict to get the manifests anyway",
  });
}

function toExportOptions(flags: KubernetesFlags, stack: StackSpec, merged: MapNode): ExportOptions {
  const {
    namespace,
    publish = DEFAULT_PUBLISH_MODE,
    ingressClass,
    ingressTls: ingressTlsSecret,
    volumeSize = DEFAULT_VOLUME_SIZE,
    storageClass,
    networkPolicies,
  } = flags;
  return {
    publish,
    ingress: flags.ingressHost ?? [],
    secretEnv: flags.secretEnv ?? [],
    volumeSize,
    networkPolicies,
    imagePullSecrets: flags.imagePullSecret ?? [],
    exposedPorts: mapServiceDefinitions(stack, merged, (service) => readExposedPorts(get(service, "expose"))),
    ...optionalField("namespace", namespace),
    ...optionalField("ingressClass", ingressClass),
    ...optionalField("ingressTlsSecret", ingressTlsSecret),
    ...optionalField("storageClass", storageClass),
  };
}

/** Applies `read` to each service definition in the Compose file. Returns the results by full service name. */
function mapServiceDefinitions<Value>(
  { name, services }: StackSpec,
  merged: MapNode,
  read: (service: MapNode) => readonly Value[],
): Readonly<Record<string, readonly Value[]>> {
  const definitions = get(merged, "services");
  const entries = services.flatMap((service): readonly (readonly [string, readonly Value[]])[] => {
    const definition = definitions?.kind === "map" ? get(definitions, service.name.slice(name.length + 1)) : undefined;
    return definition?.kind === "map" ? [[service.name, read(definition)]] : [];
  });
  return Object.fromEntries(entries);
}

/** Reads the ports of `expose` from the Compose file, because a Kubernetes Service needs them. */
function readExposedPorts(node: ComposeNode | undefined): readonly ExportedPort[] {
  return node?.kind === "list"
    ? node.items.flatMap((item) => (item.kind === "scalar" ? parseExposedPorts(item.text) : []))
    : [];
}

/** Parses an `expose` entry, such as "3000" or "4000-4002/udp". */
function parseExposedPorts(entry: string): readonly ExportedPort[] {
  const [range = "", protocol = "tcp"] = entry.split("/");
  const ports = parsePortRange(range);
  if (ports === undefined) return [];
  const length = ports.to - ports.from + 1;
  return Array.from({ length }, (_, offset) => ({
    port: ports.from + offset,
    protocol: protocol === "udp" ? "udp" : "tcp",
  }));
}

function parseRoute(value: string): IngressRoute {
  const match = /^([^=\s]+)=([^=:\s]+)(?::(\d{1,5}))?$/.exec(value);
  const port = Number(match?.[3] ?? 1);
  if (match === null || port < 1 || port > 65_535)
    throw new DavitError("invalid_input", `'${value}' is not valid for --ingress-host`, {
      hint: "write HOST=SERVICE or HOST=SERVICE:PORT, such as shop.example.org=web:8080",
    });
  return { host: match[1] ?? "", service: match[2] ?? "", ...(match[3] === undefined ? {} : { port }) };
}

/** Unlike most names in Kubernetes, a namespace cannot contain dots. */
function parseNamespace(value: string): string {
  if (!value.includes(".")) return parseKubernetesName(value);
  throw new DavitError("invalid_input", `'${value}' is not a valid namespace in Kubernetes`, {
    hint: "replace the dots with -",
  });
}

function parseKubernetesName(value: string): string {
  if (value.length <= 63 && /^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$/.test(value)) return value;
  throw new DavitError("invalid_input", `'${value}' is not a valid name in Kubernetes`, {
    hint: "use lower-case letters, digits and -, at most 63 characters",
  });
}

function parseSize(value: string): string {
  if (/^[1-9]\d*(\.\d+)?([KMGTPE]i?|k)?$/.test(value) && value !== "") return value;
  throw new DavitError("invalid_input", `'${value}' is not valid for --volume-size`, {
    hint: "write 1Gi, 500Mi or a number of bytes",
  });
}
