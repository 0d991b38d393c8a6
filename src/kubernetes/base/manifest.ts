// Defines the types of the Kubernetes export (manifests, notes on unconverted settings, options) and helpers for
// building manifests. Pure.

/** A value in a manifest. Undefined fields are omitted. */
export type ManifestValue =
  | string
  | number
  | boolean
  | undefined
  | readonly ManifestValue[]
  | { readonly [key: string]: ManifestValue };
export type ManifestFields = { readonly [key: string]: ManifestValue };

export type Manifest = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly [key: string]: ManifestValue;
};

/** Describes a setting of the stack that the manifests omit or implement differently. */
export type Note = {
  /** The affected setting: "web: sysctls", "volumes.data: driver". */
  readonly at: string;
  readonly message: string;
  readonly hint: string;
};

export type ExportedPort = { readonly port: number; readonly protocol: "tcp" | "udp" };

export type PublishMode = "load-balancer" | "node-port" | "cluster-ip";

/**
 * Routes a host name to a service. Without `path`, it matches all requests. Without `port`, it uses the service's only
 * port.
 */
export type IngressRoute = {
  readonly host: string;
  readonly path?: string;
  readonly service: string;
  readonly port?: number;
};

export type ExportOptions = {
  readonly namespace?: string;
  /** The Service type for published ports. */
  readonly publish: PublishMode;
  readonly ingress: readonly IngressRoute[];
  readonly ingressClass?: string;
  /** The name of a kubernetes.io/tls Secret for all hosts. */
  readonly ingressTlsSecret?: string;
  /** The names of environment variables to move into Secrets. */
  readonly secretEnv: readonly string[];
  /** The storage request of each claim, such as 1Gi. */
  readonly volumeSize: string;
  readonly storageClass?: string;
  readonly networkPolicies: boolean;
  /** The names of Secrets with credentials for private registries. */
  readonly imagePullSecrets: readonly string[];
  /** Ports that services listen on in addition to their published ports, by full service name. */
  readonly exposedPorts: Readonly<Record<string, readonly ExportedPort[]>>;
};

export type ExportResult = { readonly manifests: readonly Manifest[]; readonly notes: readonly Note[] };

/** Adds a note about a Compose key of the object that is being exported. */
export type AddNote = (key: string, message: string, hint: string) => void;

/** Returns undefined for an empty list, so that the field is omitted. */
export function nonEmpty<Item>(list: readonly Item[]): readonly Item[] | undefined {
  return list.length === 0 ? undefined : list;
}

/** Returns the defined fields, or undefined if there are none. */
export function definedFields(fields: ManifestFields): ManifestFields | undefined {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Removes undefined fields recursively. */
export function withoutUndefinedFields<Input extends ManifestValue>(value: Input): Input {
  if (Array.isArray(value)) return value.map(withoutUndefinedFields) as unknown as Input;
  if (typeof value !== "object") return value;
  const entries = Object.entries(value).flatMap(([key, item]): readonly (readonly [string, ManifestValue])[] =>
    item === undefined ? [] : [[key, withoutUndefinedFields(item)]],
  );
  return Object.fromEntries(entries) as Input;
}

/** Formats a spec value for a note: "nofile 1024 2048", "tag app". */
export function formatValue(value: unknown): string {
  if (Array.isArray(value)) return value.map(formatValue).join(", ");
  if (typeof value !== "object" || value === null) return String(value);
  return Object.entries(value)
    .map(([key, item]) => (typeof item === "object" ? `${key} (${formatValue(item)})` : `${key} ${formatValue(item)}`))
    .join(", ");
}

/** Rounds up to whole seconds, the smallest unit that Kubernetes accepts. */
export function toSeconds(ms: number): number {
  return Math.ceil(ms / 1_000);
}

/**
 * Doubles each dollar sign that is followed by `(` or `$`. This escapes it, because Kubernetes would otherwise expand
 * $(NAME) in commands, arguments, variable values and probe commands.
 */
export function escapeDollars(text: string): string {
  return text.replaceAll(/\$(?=[$(])/g, "$$$$");
}
