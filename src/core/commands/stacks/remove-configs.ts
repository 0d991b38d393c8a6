// Removes the named configs of a stack when the stack is removed. `docker stack deploy` creates such configs. Pure.

import { clusterOf } from "../../facts/nodes.ts";
import { namedConfigsOf } from "../../model/named-config.ts";
import { servicesUsingConfig } from "../configs.ts";
import { addStep, type DeployContext } from "./deployment.ts";

/** A config stays if a service of another stack mounts it. */
export function removeNamedConfigs(deploy: DeployContext): void {
  const { state, stack, changeSet } = deploy;
  const configs = namedConfigsOf(state);
  const removed = configs.filter(
    (config) => config.stack === stack && servicesUsingConfig(state, config).every((user) => user.stack === stack),
  );
  if (removed.length === 0) return;
  const namedConfigs = configs.filter((config) => !removed.includes(config));
  changeSet.addChange({ op: "put", kind: "cluster", record: { ...clusterOf(state), namedConfigs } });
  for (const { id, name } of removed) {
    addStep(deploy, "remove", "config", name, "", "config.removed");
    const message = `config ${name} removed`;
    changeSet.addEvent({ type: "config.removed", subject: { kind: "config", id, name }, stack, message });
  }
}
