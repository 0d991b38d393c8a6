// Defines how davit supports each key in the `deploy` section of a service. Pure data.

import { type KeyTable, under, v } from "./row.ts";

const davit = v("davit");
const D = "services.*.deploy";
const POLICY = "parallelism delay order failure_action monitor max_failure_ratio";

export const DEPLOY_KEYS: KeyTable = {
  [`${D}.endpoint_mode`]: v(
    "davit",
    "vip (default): one virtual IP address for the service; dnsrr: its name resolves to the addresses of the tasks",
  ),
  [`${D}.labels`]: v("davit", "labels of the service", { merge: "named" }),
  [`${D}.mode`]: v("davit", "replicated, global, replicated-job, global-job"),
  [`${D}.placement`]: davit,
  [`${D}.placement.constraints`]: v(
    "davit",
    "== != in notin exists !exists < <= > >= on node.id, node.hostname, node.role, node.ip, node.platform.os, node.platform.arch, node.labels.…, engine.labels.…; * and ? in values",
    { merge: "texts" },
  ),
  [`${D}.placement.preferences`]: v("davit", "", { merge: "unique" }),
  [`${D}.placement.preferences.spread`]: davit,
  [`${D}.placement.max_replicas_per_node`]: davit,
  [`${D}.replicas`]: v("davit", "default: 1"),
  [`${D}.resources`]: davit,
  [`${D}.resources.limits`]: davit,
  ...under(`${D}.resources.limits`, v("engine"), "cpus memory pids"),
  [`${D}.resources.reservations`]: v("davit", "what the scheduler reserves on the node"),
  ...under(`${D}.resources.reservations`, davit, "cpus memory"),
  [`${D}.resources.reservations.generic_resources`]: v("davit", "", { merge: "unique" }),
  [`${D}.resources.reservations.generic_resources.discrete_resource_spec`]: davit,
  ...under(`${D}.resources.reservations.generic_resources.discrete_resource_spec`, davit, "kind value"),
  [`${D}.resources.reservations.devices`]: v(
    "engine",
    "a device request; add generic_resources so that the scheduler counts the devices",
  ),
  ...under(`${D}.resources.reservations.devices`, v("engine"), "capabilities count device_ids driver options"),
  [`${D}.restart_policy`]: davit,
  ...under(`${D}.restart_policy`, davit, "condition delay max_attempts window"),
  [`${D}.rollback_config`]: davit,
  ...under(`${D}.rollback_config`, davit, POLICY),
  [`${D}.update_config`]: davit,
  ...under(`${D}.update_config`, davit, POLICY),
};
