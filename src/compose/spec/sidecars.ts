// Validates sidecars: services with `network_mode: service:NAME`, which share the network of the "main" service NAME.
// Gives each sidecar as many replicas as its main service has. Pure.

import { mainServiceOf } from "#core/facts/services/sidecars.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { get, mapAt, type MapNode } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";
import { mainServiceKeyOf } from "./networks.ts";

/** `specs` has the order of `activeServices`. `allServices` also has the services of other profiles. */
export function withSidecarReplicas(
  reader: ComposeReader,
  specs: readonly ServiceSpec[],
  activeServices: readonly (readonly [string, MapNode])[],
  allServices: ReadonlySet<string>,
): readonly ServiceSpec[] {
  return specs.map((spec, index) => {
    const [key, map] = activeServices[index] ?? [];
    const mainKey = map && mainServiceKeyOf(map);
    if (map === undefined || mainKey === undefined) return spec;
    const report = (problem: string, field = "network_mode", node = get(map, field)): void =>
      reader.reportProblem(node?.at ?? map.at, `services.${key}.${field}`, problem);
    const main = specs.find(({ name }) => name === mainServiceOf(spec.template));
    const colocation = get(mapAt(map, "x-davit"), "with");
    const replicas = get(mapAt(map, "deploy"), "replicas") ?? get(map, "scale");
    if (colocation !== undefined)
      report("cannot be combined with network_mode: service:NAME, which implies it", "x-davit.with", colocation);
    if (main === spec) report("names the service itself");
    else if (main === undefined && allServices.has(mainKey))
      report(`'${mainKey}' is not in an active profile: activate one with --profile`);
    else if (main === undefined) report(`there is no service '${mainKey}'${reader.didYouMean(mainKey, allServices)}`);
    if (main?.mode.kind !== "replicated" || spec.mode.kind !== "replicated") return spec;
    if (replicas !== undefined && spec.mode.replicas !== main.mode.replicas)
      report(
        `the service has as many replicas as ${mainKey}, whose network it uses: remove this key`,
        "deploy.replicas",
        replicas,
      );
    return { ...spec, mode: main.mode };
  });
}
