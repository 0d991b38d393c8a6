// Warns about services that are probably meant to run once. Without `restart:`, Docker Compose never restarts a
// container, but davit always does. Most such services are servers, so only those that look like a setup or migration
// script get a warning. Pure.

import type { ServiceSpec } from "../../core/model/service-spec.ts";
import { type ComposeNode, get, type MapNode, written } from "../tree/node.ts";
import type { Reader } from "./reader.ts";

/** Keys that indicate a long-running service. */
const OF_SERVERS = ["restart", "ports", "expose", "healthcheck", "scale", "x-davit"] as const;
const OF_SERVERS_DEPLOY = ["mode", "replicas", "restart_policy", "update_config"] as const;

/** `services` holds the specs of `active`, in the same order. */
export function warnOfOneShots(
  reader: Reader,
  chosen: readonly (readonly [string, MapNode])[],
  services: readonly ServiceSpec[],
): void {
  const othersRestart = chosen.some(([, map]) => has(map, "restart"));
  const neededByOthers = new Set(services.flatMap(({ dependsOn = [] }) => dependsOn.map(({ service }) => service)));
  for (const [at, [key, map]] of chosen.entries()) {
    const spec = services[at];
    if (spec === undefined || spec.job !== undefined || spec.template.restart.condition !== "any") continue;
    const isLikely = othersRestart || runsScript(spec);
    const isServer =
      neededByOthers.has(spec.name) ||
      OF_SERVERS.some((name) => has(map, name)) ||
      OF_SERVERS_DEPLOY.some((name) => has(get(map, "deploy"), name));
    if (isLikely && !isServer)
      reader.warning(
        map.at,
        `services.${key}`,
        "has no restart policy: davit restarts the container whenever it exits, Docker Compose does not. Set restart: on-failure if it should run once, else restart: always",
      );
  }
}

/** Detects commands like `sh -c "migrate && seed"`, the usual form of a setup script. */
function runsScript({ template }: ServiceSpec): boolean {
  const { entrypoint = [], command = [] } = template.container;
  return [...entrypoint, ...command].includes("-c");
}

function has(node: ComposeNode | undefined, key: string): boolean {
  return node?.kind === "map" && written(get(node, key)) !== undefined;
}
