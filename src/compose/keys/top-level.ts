// Defines how davit supports the keys outside of services: the top-level keys and those under networks, volumes,
// configs, secrets and include. Pure data.

import { BACKUP_KEYS } from "../x-davit/backup.ts";
import { type KeyTable, under, v } from "./row.ts";

const davit = v("davit");
const named = v("davit", "", { merge: "named" });
const legacy = v("davit", "the older form of external with name");

export const TOP_LEVEL_KEYS: KeyTable = {
  version: v("davit", "files of any version are read by the current specification"),
  name: v("davit", "the stack's name, unless --name is given"),
  services: davit,
  networks: v("davit", "services without a common network cannot reach each other"),
  volumes: davit,
  configs: davit,
  secrets: v("davit", "only those that a service uses are read; see docs/secrets.md"),
  include: v("davit", "with its own project directory and env files; remote files are refused"),
  models: v("refused", "run the model as a separate service"),
  ...under("include", davit, "path project_directory env_file"),
  "networks.*.driver": v("davit", "overlay and bridge both mean davit's network; other drivers are refused"),
  "networks.*.driver_opts": v("ignored", "davit's network has no options", { merge: "named" }),
  "networks.*.attachable": v("ignored", "containers outside davit cannot join davit's networks"),
  "networks.*.enable_ipv4": v("ignored", "davit's networks are IPv4 only"),
  "networks.*.enable_ipv6": v("ignored", "davit's networks are IPv4 only"),
  "networks.*.external": davit,
  "networks.*.external.name": legacy,
  "networks.*.internal": v("davit", "a service whose networks are all internal cannot reach anything outside"),
  "networks.*.ipam": v("ignored", "davit assigns addresses from the pool set with --address-pool of davit up"),
  "networks.*.labels": named,
  "networks.*.name": davit,
  "volumes.*.driver": davit,
  "volumes.*.driver_opts": named,
  "volumes.*.external": davit,
  "volumes.*.labels": named,
  "volumes.*.name": davit,
  "volumes.*.external.name": legacy,
  "volumes.*.x-davit.per_replica": v(
    "davit",
    "true: each replica has a volume of its own, which it keeps; default: all replicas share one",
  ),
  ...BACKUP_KEYS,
  "volumes.*.x-davit.copies": v("davit", "2: another node keeps a recent copy of the data; default: 1"),
  "volumes.*.x-davit.copy_every": v("davit", "time between two copies; default: 5m, minimum: 1m"),
  "volumes.*.x-davit.auto_promote": v(
    "davit",
    "if the node is lost for 5m, its services start from the copy, unless that lacks more than this time; default: never",
  ),
  ...under("configs.*", davit, "file content environment"),
  "configs.*.external": v("not yet", "give the file, its content or an environment variable"),
  "configs.*.external.name": v("not yet", "give the file, its content or an environment variable"),
  "configs.*.name": v("ignored", "a config belongs to its stack"),
  "configs.*.labels": v("ignored", "a config belongs to its stack", { merge: "named" }),
  "configs.*.template_driver": v("refused", "use variables in the Compose file instead"),
  "secrets.*.file": v("davit", "decrypted on the machine where davit deploy runs, if age or SOPS encrypted it"),
  "secrets.*.environment": davit,
  "secrets.*.external": v("davit", "made with davit secret create, or by another stack"),
  "secrets.*.name": davit,
  "secrets.*.x-davit.command": v("davit", "its output is the value; it runs on the machine where davit deploy runs", {
    merge: "replace",
  }),
  "secrets.*.labels": named,
  "secrets.*.external.name": legacy,
  ...under("secrets.*", v("refused", "davit keeps secrets itself"), "driver driver_opts template_driver"),
};
