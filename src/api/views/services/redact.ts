// Redacts a service for callers who may not deploy it. Values that are often passwords are masked, and their names stay
// visible. Hashes of hidden values are hashed again with a secret key, so that nobody can use them to test a guess.
// Pure.

import { isAllowed } from "#auth/roles.ts";
import { REDACTED_ID_PREFIX } from "#contract/base/constants.ts";
import type { ContainerSpec, Probe } from "#contract/services/container.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { programOf } from "#core/base/program-name.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { Hook, Labels, ServiceSpec, TaskTemplate } from "#core/model/services/service-spec.ts";

/** The placeholder for a redacted value. */
export const REDACTED = "********";

/** Returns a digest that only this cluster can compute. Equal hashes get equal digests, so changes stay visible. */
type KeyedHash = (hash: string) => string;
type Verdicts<Value> = {
  readonly [Key in keyof Value]-?: "shown" | ((field: NonNullable<Value[Key]>) => Value[Key]);
};

export function redactService(view: ServiceDetailView, keyed: KeyedHash): ServiceDetailView {
  return {
    ...view,
    spec: redactSpec(view.spec, keyed),
    versions: view.versions.map((version) => ({
      ...version,
      hash: keyed(version.hash),
      templateHash: keyed(version.templateHash),
      spec: redactSpec(version.spec, keyed),
    })),
  };
}

/** Applies a verdict to each field. A field without one does not compile, so viewers see no new field by accident. */
function byFields<Value extends object>(value: Value, verdicts: NoInfer<Verdicts<Value>>): Value {
  const entries = Object.entries(value).flatMap(([key, field]) => {
    const verdict = verdicts[key as keyof Value] as "shown" | ((field: unknown) => unknown) | undefined;
    return verdict === undefined || field === undefined ? [] : [[key, verdict === "shown" ? field : verdict(field)]];
  });
  return Object.fromEntries(entries) as Value;
}

function redactSpec(spec: ServiceSpec, keyed: KeyedHash): ServiceSpec {
  return byFields(spec, {
    name: "shown",
    stack: "shown",
    labels: redactValues,
    mode: "shown",
    job: "shown",
    dependsOn: "shown",
    links: "shown",
    template: (template) => redactTemplate(template, keyed),
    imageCheck: "shown",
    exposed: "shown",
    reach: "shown",
    update: "shown",
    rollback: "shown",
    ingress: (routes) => routes.map(redactRoute),
    replaceAfterMs: "shown",
    stackIdleMs: "shown",
    unpinned: "shown",
    automatic: "shown",
    hasDefaultRestart: "shown",
    scale: "shown",
    autoscale: "shown",
    rebalance: "shown",
  });
}

function redactTemplate(template: TaskTemplate, keyed: KeyedHash): TaskTemplate {
  return byFields(template, {
    container: (container) => redactContainer(container, keyed),
    resources: "shown",
    placement: "shown",
    restart: "shown",
    health: (health) => ({ ...health, probe: redactProbe(health.probe) }),
    ports: "shown",
    networks: "shown",
    settleMs: "shown",
    onLeaseLost: "shown",
    sleepsWithStack: "shown",
    leaseMs: "shown",
  });
}

function redactContainer(container: ContainerSpec, keyed: KeyedHash): ContainerSpec {
  return byFields(container, {
    image: "shown",
    pullPolicy: "shown",
    entrypoint: redactArguments,
    // After an entrypoint, the first word of the command is an argument too.
    command: (words) => (container.entrypoint === undefined ? redactArguments(words) : words.map(() => REDACTED)),
    env: redactValues,
    secretEnv: "shown",
    labels: redactValues,
    mounts: (mounts) => mounts.map((mount) => redactMount(mount, keyed)),
    stopGraceMs: "shown",
    stopSignal: "shown",
    workingDir: "shown",
    user: "shown",
    groups: "shown",
    hostname: "shown",
    domainname: "shown",
    init: "shown",
    tty: "shown",
    openStdin: "shown",
    readOnly: "shown",
    logging: (logging) => byFields(logging, { driver: "shown", options: redactValues }),
    networkMode: "shown",
    postStart: (hooks) => hooks.map(redactHook),
    preStop: (hooks) => hooks.map(redactHook),
    runtime: "shown",
  });
}

/** The ID of a config is the SHA-256 of its contents, which viewers cannot read. */
function redactMount(mount: Mount, keyed: KeyedHash): Mount {
  const keyedId = (id: string): string => REDACTED_ID_PREFIX + keyed(id);
  if (mount.kind === "config") return { ...mount, config: keyedId(mount.config) };
  return mount.kind === "folder" ? { ...mount, parts: mount.parts.map(keyedId) } : mount;
}

function redactProbe(probe: Probe): Probe {
  if (probe.kind === "command") return { ...probe, argv: redactArguments(probe.argv) };
  if (probe.kind === "http") return { ...probe, path: probe.path.replace(/\?.*/s, `?${REDACTED}`) };
  return probe.kind === "shell" ? { ...probe, command: REDACTED } : probe;
}

function redactRoute(route: IngressSpec): IngressSpec {
  return byFields(route, {
    host: "shown",
    path: "shown",
    port: "shown",
    tls: "shown",
    plainHttp: "shown",
    protocol: "shown",
    sticky: "shown",
    stripPath: "shown",
    responseTimeoutMs: "shown",
    tunnelTimeoutMs: "shown",
    maxBodyBytes: "shown",
    users: (users) => users.map(({ name }) => ({ name, hash: REDACTED })),
    requestHeaders: redactValues,
    responseHeaders: redactValues,
    rateLimit: "shown",
    allow: "shown",
    deny: "shown",
    maintenancePage: "shown",
    errorPages: "shown",
    compress: "shown",
    redirectTo: "shown",
    accessLog: "shown",
  });
}

function redactHook(hook: Hook): Hook {
  return byFields(hook, {
    argv: redactArguments,
    env: redactValues,
    user: "shown",
    workingDir: "shown",
    privileged: "shown",
  });
}

function redactArguments(argv: readonly string[]): readonly string[] {
  return argv.map((word, index) =>
    index === 0 && word === programOf(argv) && !word.startsWith("-") ? word : REDACTED,
  );
}

/** Returns the labels of a network, config or secret of `stack`, as a caller with these scopes may read them. */
export function readableLabels(labels: Labels, scopes: readonly string[], stack: string | undefined): Labels {
  return isAllowed(scopes, "api:deploy", stack) ? labels : redactValues(labels);
}

function redactValues(values: Labels): Labels {
  return Object.fromEntries(Object.keys(values).map((name) => [name, REDACTED]));
}
