// Redacts a service for callers who may not deploy it. Values that are often passwords are masked, and their names stay
// visible. Hashes of hidden values are hashed again with a secret key, so that nobody can use them to test a guess.
// Pure.

import { REDACTED_ID_PREFIX } from "../contract/constants.ts";
import type { ContainerSpec, Probe } from "../contract/container.ts";
import type { ServiceDetailView } from "../contract/services.ts";
import type { IngressSpec } from "../core/model/ingress.ts";
import type { Mount } from "../core/model/mounts.ts";
import { programOf } from "../core/model/program-name.ts";
import type { Hook, Labels, ServiceSpec } from "../core/model/service-spec.ts";

/** The placeholder for a redacted value. */
export const REDACTED = "********";

/** Proxies such as Traefik and Caddy read their users and headers from labels. */
const CONFIDENTIAL_LABEL = /auth|header|passw|secret|token/i;
const PASSWORD_HASH = /\$(?:apr1|argon2\w*|2[abxy]|[156y])\$|\{SHA\}/;

/** Returns a digest that only this cluster can compute. Equal hashes get equal digests, so changes stay visible. */
type KeyedHash = (hash: string) => string;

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

function redactSpec(spec: ServiceSpec, keyed: KeyedHash): ServiceSpec {
  const { template, labels, ingress } = spec;
  const health = { ...template.health, probe: redactProbe(template.health.probe) };
  return {
    ...spec,
    labels: redactLabels(labels),
    template: { ...template, container: redactContainer(template.container, keyed), health },
    ...(ingress && { ingress: ingress.map(redactRoute) }),
  };
}

function redactContainer(container: ContainerSpec, keyed: KeyedHash): ContainerSpec {
  const { entrypoint, command, logging, postStart, preStop } = container;
  return {
    ...container,
    env: redactValues(container.env),
    labels: redactLabels(container.labels),
    mounts: container.mounts.map((mount) => redactMount(mount, keyed)),
    ...(entrypoint && { entrypoint: redactArguments(entrypoint) }),
    // After an entrypoint, the first word of the command is an argument too.
    ...(command && { command: entrypoint === undefined ? redactArguments(command) : command.map(() => REDACTED) }),
    ...(logging && { logging: { ...logging, options: redactValues(logging.options) } }),
    ...(postStart && { postStart: postStart.map(redactHook) }),
    ...(preStop && { preStop: preStop.map(redactHook) }),
  };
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
  const { users, requestHeaders, responseHeaders } = route;
  return {
    ...route,
    ...(users && { users: users.map(({ name }) => ({ name, hash: REDACTED })) }),
    ...(requestHeaders && { requestHeaders: redactValues(requestHeaders) }),
    ...(responseHeaders && { responseHeaders: redactValues(responseHeaders) }),
  };
}

function redactHook(hook: Hook): Hook {
  return { ...hook, argv: redactArguments(hook.argv), env: redactValues(hook.env) };
}

function redactArguments(argv: readonly string[]): readonly string[] {
  return argv.map((word, index) =>
    index === 0 && word === programOf(argv) && !word.startsWith("-") ? word : REDACTED,
  );
}

function redactLabels(labels: Labels): Labels {
  const isConfidential = (name: string, value: string): boolean =>
    CONFIDENTIAL_LABEL.test(name) || PASSWORD_HASH.test(value);
  return Object.fromEntries(
    Object.entries(labels).map(([name, value]) => [name, isConfidential(name, value) ? REDACTED : value]),
  );
}

function redactValues(values: Labels): Labels {
  return Object.fromEntries(Object.keys(values).map((name) => [name, REDACTED]));
}
