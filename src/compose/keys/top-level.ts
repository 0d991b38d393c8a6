// Defines how davit supports the keys outside of services: the top-level keys and those under networks, volumes,
// configs, secrets and include. Pure data.

import { BACKUP_KEYS } from "../resources/volume-backup.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";

const handledByDavit = keyRow("davit");
const mergedByName = keyRow("davit", "", { merge: "named" });
const legacyExternal = keyRow("davit", "the older way to write 'external' together with 'name'");

/**
 * One row per key: the support level, a note for users, and the rule for merging several files. The level "davit" means
 * that davit implements the key; "ignored" gives a warning; "refused" and "not yet" reject the file.
 */
export const TOP_LEVEL_KEYS: KeyTable = {
  version: keyRow("davit", "davit follows the current Compose specification, whatever the version"),
  name: keyRow("davit", "the stack's name, unless --name is given"),
  services: handledByDavit,
  networks: keyRow("davit", "services without a common network cannot reach each other"),
  volumes: handledByDavit,
  configs: handledByDavit,
  secrets: keyRow("davit", "a secret is read only if a service uses it; see [secrets.md](secrets.md)"),
  include: keyRow("davit", "an included file has its own project directory and env files; remote files are refused"),
  models: keyRow("refused", "run the model as a separate service"),
  ...rowsForChildKeys("include", handledByDavit, "path project_directory env_file"),
  "networks.*.driver": keyRow("davit", "overlay and bridge both mean davit's network; other drivers are refused"),
  "networks.*.driver_opts": keyRow("ignored", "davit's network has no options", { merge: "named" }),
  "networks.*.attachable": keyRow("ignored", "containers outside davit cannot join davit's networks"),
  "networks.*.enable_ipv4": keyRow("ignored", "davit's networks are IPv4 only"),
  "networks.*.enable_ipv6": keyRow("ignored", "davit's networks are IPv4 only"),
  "networks.*.external": handledByDavit,
  "networks.*.external.name": legacyExternal,
  "networks.*.internal": keyRow(
    "davit",
    "a service whose networks are all internal reaches no other machine and resolves no public names; its node's ingress answers",
  ),
  "networks.*.ipam": keyRow("ignored", "davit assigns addresses from the pool set with --address-pool of `davit up`"),
  "networks.*.labels": mergedByName,
  "networks.*.name": handledByDavit,
  "volumes.*.driver": handledByDavit,
  "volumes.*.driver_opts": mergedByName,
  "volumes.*.external": handledByDavit,
  "volumes.*.labels": mergedByName,
  "volumes.*.name": handledByDavit,
  "volumes.*.external.name": legacyExternal,
  "volumes.*.x-davit.per_replica": keyRow(
    "davit",
    "true: each replica keeps its own volume; default: all replicas share one volume",
  ),
  ...BACKUP_KEYS,
  "volumes.*.x-davit.copies": keyRow("davit", "2: another node keeps a recent copy of the data; default: 1"),
  "volumes.*.x-davit.copy_every": keyRow("davit", "time between two copies; default: 5m, minimum: 1m"),
  "volumes.*.x-davit.auto_promote": keyRow(
    "davit",
    "if the node is lost for 5m, its services start from the copy, unless the copy was older than this duration when the node last answered; default: never",
  ),
  ...rowsForChildKeys("configs.*", handledByDavit, "file content environment"),
  "configs.*.external": keyRow("not yet", "give the file, its content or an environment variable"),
  "configs.*.external.name": keyRow("not yet", "give the file, its content or an environment variable"),
  "configs.*.name": keyRow("ignored", "a config belongs to its stack"),
  "configs.*.labels": keyRow("ignored", "a config belongs to its stack", { merge: "named" }),
  "configs.*.template_driver": keyRow("refused", "use variables in the Compose file instead"),
  "secrets.*.file": keyRow("davit", "decrypted on the machine where `davit deploy` runs, if age or SOPS encrypted it"),
  "secrets.*.environment": handledByDavit,
  "secrets.*.external": keyRow("davit", "made with `davit secret create`, or by another stack"),
  "secrets.*.name": handledByDavit,
  "secrets.*.x-davit.command": keyRow(
    "davit",
    "its output is the value; it runs on the machine where `davit deploy` runs",
    {
      merge: "replace",
    },
  ),
  "secrets.*.labels": mergedByName,
  "secrets.*.external.name": legacyExternal,
  ...rowsForChildKeys(
    "secrets.*",
    keyRow("refused", "davit stores secrets itself"),
    "driver driver_opts template_driver",
  ),
};
