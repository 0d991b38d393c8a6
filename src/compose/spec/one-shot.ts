// Warns about services that are probably meant to run once. Without `restart:`, Docker Compose never restarts a
// container, but davit always does. Most services without that key are servers, for which restarts are right. So only a
// service that looks like a setup or migration script gets the warning. Pure.

import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

/** Keys that indicate a long-running service. */
const SERVER_KEYS = ["restart", "ports", "expose", "healthcheck", "scale", "x-davit"] as const;
const SERVER_DEPLOY_KEYS = ["mode", "replicas", "restart_policy", "update_config"] as const;

/** `services` holds the specs of `activeServices`, in the same order. */
export function warnAboutOneShots(
  reader: ComposeReader,
  activeServices: readonly (readonly [string, MapNode])[],
  services: readonly ServiceSpec[],
): void {
  // If other services in the file set `restart`, its author probably left the key out on purpose.
  const fileUsesRestart = activeServices.some(([, map]) => hasKey(map, "restart"));
  const neededByOthers = new Set(services.flatMap(({ dependsOn = [] }) => dependsOn.map(({ service }) => service)));
  for (const [index, [key, map]] of activeServices.entries()) {
    const spec = services[index];
    if (spec === undefined || spec.job !== undefined || spec.template.restart.condition !== "any") continue;
    const isLikelyOneShot = fileUsesRestart || runsScript(spec);
    const isServer =
      neededByOthers.has(spec.name) ||
      SERVER_KEYS.some((name) => hasKey(map, name)) ||
      SERVER_DEPLOY_KEYS.some((name) => hasKey(get(map, "deploy"), name));
    if (isLikelyOneShot && !isServer)
      reader.reportWarning(
        map.at,
        `services.${key}`,
        "has no restart policy: davit restarts the container whenever it exits, Docker Compose does not. Set 'restart: on-failure' if it should run once, otherwise 'restart: always'",
      );
  }
}

/** Detects commands like `sh -c "migrate && seed"`, the usual form of a setup script. */
function runsScript({ template }: ServiceSpec): boolean {
  const { entrypoint = [], command = [] } = template.container;
  return [...entrypoint, ...command].includes("-c");
}

function hasKey(node: ComposeNode | undefined, key: string): boolean {
  return node?.kind === "map" && nonNull(get(node, key)) !== undefined;
}
