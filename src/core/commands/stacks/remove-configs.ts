// Removes the named configs of a stack when the stack is removed. `docker stack deploy` creates such configs. Pure.

import { namedConfigsOf } from "../../model/named-config.ts";
import { addConfigEvent, servicesUsingConfig, storeConfigs } from "../configs.ts";
import { addStep, type DeployContext } from "./deployment.ts";

/** A config stays if a service of another stack mounts it. */
export function removeNamedConfigs(deploy: DeployContext): void {
  const { state, stack, changeSet } = deploy;
  const configs = namedConfigsOf(state);
  const removed = configs.filter(
    (config) => config.stack === stack && servicesUsingConfig(state, config).every((user) => user.stack === stack),
  );
  if (removed.length === 0) return;
  const remaining = configs.filter((config) => !removed.includes(config));
  storeConfigs(state, changeSet, remaining);
  for (const config of removed) {
    addStep(deploy, "remove", "config", config.name, "", "config.removed");
    addConfigEvent(changeSet, config, "removed");
  }
}
