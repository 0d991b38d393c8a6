// Defines how davit supports each key in the `deploy` section of a service. Pure data.

import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";

const handledByDavit = keyRow("davit");
const DEPLOY = "services.*.deploy";
const UPDATE_POLICY_KEYS = "parallelism delay order failure_action monitor max_failure_ratio";

/**
 * One row per key: the support level, a note for users, and the rule for merging several files. The level "davit" means
 * that davit implements the key; "engine" means that davit passes the key to Docker.
 */
export const DEPLOY_KEYS: KeyTable = {
  [`${DEPLOY}.endpoint_mode`]: keyRow(
    "davit",
    "vip (default): one virtual IP address for the service; dnsrr: its name resolves to the addresses of the tasks",
  ),
  [`${DEPLOY}.labels`]: keyRow("davit", "labels of the service", { merge: "named" }),
  [`${DEPLOY}.mode`]: keyRow("davit", "replicated, global, replicated-job, global-job"),
  [`${DEPLOY}.placement`]: handledByDavit,
  [`${DEPLOY}.placement.constraints`]: keyRow(
    "davit",
    "the operators == != in notin exists !exists < <= > >= apply to node.id, node.hostname, node.role, node.ip, node.platform.os, node.platform.arch, node.site, node.edge, node.labels.…, engine.labels.…; values may contain the wildcards * and ?",
    { merge: "texts" },
  ),
  [`${DEPLOY}.placement.preferences`]: keyRow("davit", "", { merge: "unique" }),
  [`${DEPLOY}.placement.preferences.spread`]: handledByDavit,
  [`${DEPLOY}.placement.max_replicas_per_node`]: handledByDavit,
  [`${DEPLOY}.replicas`]: keyRow("davit", "default: 1"),
  [`${DEPLOY}.resources`]: handledByDavit,
  [`${DEPLOY}.resources.limits`]: handledByDavit,
  ...rowsForChildKeys(`${DEPLOY}.resources.limits`, keyRow("engine"), "cpus memory pids"),
  [`${DEPLOY}.resources.reservations`]: keyRow("davit", "resources that the scheduler reserves on the node"),
  ...rowsForChildKeys(`${DEPLOY}.resources.reservations`, handledByDavit, "cpus memory"),
  [`${DEPLOY}.resources.reservations.generic_resources`]: keyRow("davit", "", { merge: "unique" }),
  [`${DEPLOY}.resources.reservations.generic_resources.discrete_resource_spec`]: handledByDavit,
  ...rowsForChildKeys(
    `${DEPLOY}.resources.reservations.generic_resources.discrete_resource_spec`,
    handledByDavit,
    "kind value",
  ),
  [`${DEPLOY}.resources.reservations.devices`]: keyRow(
    "engine",
    "a device request; add generic_resources so that the scheduler counts the devices",
  ),
  ...rowsForChildKeys(
    `${DEPLOY}.resources.reservations.devices`,
    keyRow("engine"),
    "capabilities count device_ids driver options",
  ),
  [`${DEPLOY}.restart_policy`]: handledByDavit,
  ...rowsForChildKeys(`${DEPLOY}.restart_policy`, handledByDavit, "condition delay window"),
  [`${DEPLOY}.restart_policy.max_attempts`]: keyRow(
    "davit",
    "then a new task starts, on another node if there is one; only jobs give up",
  ),
  [`${DEPLOY}.rollback_config`]: handledByDavit,
  ...rowsForChildKeys(`${DEPLOY}.rollback_config`, handledByDavit, UPDATE_POLICY_KEYS),
  [`${DEPLOY}.update_config`]: handledByDavit,
  ...rowsForChildKeys(`${DEPLOY}.update_config`, handledByDavit, UPDATE_POLICY_KEYS),
};
