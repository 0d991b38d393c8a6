// Validates sidecars and their main services. A sidecar is a service that shares the network of another service, its
// main service (`network_mode: service:NAME`). Pure.

import { DavitError } from "../../base/errors.ts";
import { mainServiceOf, mountSharedWithSidecars } from "../../facts/services/sidecars.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** Returns the errors in a sidecar's own settings. */
export function validateSidecar(spec: ServiceSpec): readonly ValidationError[] {
  const { name, mode, template } = spec;
  const { networkMode, hostname, domainname, runtime } = template.container;
  if (networkMode !== "service") return [];
  const main = mainServiceOf(template);
  if (main === undefined)
    return [validationError(name, "has network mode 'service', so 'with' must name that service")];
  const { dns, dnsSearch, dnsOptions, extraHosts } = runtime;
  const settings = {
    hostname,
    domainname,
    dns,
    dns_search: dnsSearch,
    dns_opt: dnsOptions,
    extra_hosts: extraHosts,
    links: spec.links,
  };
  return [
    ...Object.entries(settings).flatMap(([key, value = []]) => (value.length === 0 ? [] : `set '${key}' there`)),
    ...(spec.autoscale === undefined ? [] : ["it cannot scale with its own load: remove x-davit.scale"]),
    ...(mode.kind === "replicated" ? [] : [`it must be replicated, not ${mode.kind}`]),
    ...(hasOverlappingUpdates(spec) ? [`its old and new tasks cannot run at once: ${STOP_FIRST_ADVICE}`] : []),
  ].map((problem) => validationError(name, `uses the network of ${main}, so ${problem}`));
}

const STOP_FIRST_ADVICE = "use 'order: stop-first', and no canary or blue-green update";

function hasOverlappingUpdates({ update, rollback }: ServiceSpec): boolean {
  return [update, rollback].some(({ order, strategy }) => order === "start-first" || strategy !== undefined);
}

/**
 * Returns the errors between sidecars and other services. `allServices` lists every service as it will be after the
 * change. Only errors that involve one of `changed` count.
 */
export function validateMainServices(
  changed: readonly ServiceSpec[],
  allServices: readonly ServiceSpec[],
): readonly ValidationError[] {
  const changedNames = new Set(changed.map(({ name }) => name));
  return allServices.flatMap((sidecar) => {
    const mainName = mainServiceOf(sidecar.template);
    const main = mainName === undefined ? undefined : allServices.find(({ name }) => name === mainName);
    if (main === undefined) return [];
    const policyErrors = changed
      .filter(({ reach }) => reach?.policy?.some(({ from }) => from === sidecar.name))
      .map(({ name }) =>
        validationError(name, `policy: ${sidecar.name} calls with the address of ${main.name}: name that service`),
      );
    const isChanged = changedNames.has(sidecar.name) || (changedNames.has(main.name) && main.stack === sidecar.stack);
    const problem = isChanged ? mainServiceProblem(main, sidecar) : undefined;
    if (problem === undefined) return policyErrors;
    return [...policyErrors, validationError(sidecar.name, `cannot use the network of ${main.name}, which ${problem}`)];
  });
}

function mainServiceProblem(main: ServiceSpec, sidecar: ServiceSpec): string | undefined {
  const { networkMode } = main.template.container;
  if (main.stack !== sidecar.stack) return "belongs to another stack";
  if (networkMode !== undefined) return `has network mode '${networkMode}': give both the same network_mode`;
  if (main.mode.kind !== "replicated") return `is ${main.mode.kind}: it must be replicated`;
  if (main.autoscale !== undefined) return "has x-davit.scale.max: autoscaling does not work with sidecars";
  if (main.scale?.sleep === "light") return "has 'sleep: light': calls of a sidecar would not wake it";
  const sharedFile = mountSharedWithSidecars(main.template.container);
  if (sharedFile !== undefined)
    return `mounts ${sharedFile}, a file that sidecars could change: use dns, extra_hosts or hostname`;
  if (hasOverlappingUpdates(main)) return `would start new tasks without their sidecars: ${STOP_FIRST_ADVICE}`;
  if (main.dependsOn?.some(({ service }) => service === sidecar.name)) return "depends on it: neither could start";
  return undefined;
}

/** Throws `conflict` for a sidecar, because a sidecar always has as many replicas as its main service. */
export function checkHasOwnReplicas(action: string, { template }: ServiceSpec): void {
  const main = mainServiceOf(template);
  if (main !== undefined)
    throw new DavitError("conflict", `cannot ${action}: it uses the network of ${main}, and has as many replicas`, {
      hint: `scale ${main}`,
    });
}
