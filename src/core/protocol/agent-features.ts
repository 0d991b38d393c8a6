// Lists the task features that older agents would misread. A task is placed only on nodes whose agents support all
// the features that it uses. So a cluster keeps working while it is upgraded node by node. Pure.

import { PROBES } from "../../contract/constants.ts";
import { FILE_VARIABLES, functionHas } from "../model/function-files.ts";
import { isServerlessFunction, RUNTIME_VARIABLES } from "../model/function.ts";
import { isClusterImage } from "../model/image.ts";
import { secretUses } from "../model/secret.ts";
import type { ProbeKind, TaskTemplate } from "../model/service-spec.ts";
import { storedFoldersOf } from "../model/stored-folder.ts";
import { FIRST_PROTOCOL_WITH_BLOBS, FIRST_PROTOCOL_WITH_STORED_IMAGES } from "./image-calls.ts";
import { isProgram } from "../model/program.ts";

/** A feature's name for users, and the lowest PROTOCOL_VERSION whose agents support it. */
type FeatureRequirement = { readonly protocol: number; readonly feature: string };

/**
 * The first protocol version that supports folders uploaded with a stack, and volumes that are initialised from a
 * folder.
 */
export const FIRST_PROTOCOL_WITH_FOLDERS = 2;
/**
 * The first protocol version in which agents can run commands on their host. These commands are needed to delete data.
 */
export const FIRST_PROTOCOL_WITH_HOST_COMMANDS = 2;

const FIRST_PROTOCOL_WITH_SECRETS = 2;

export const FIRST_PROTOCOL_WITH_FUNCTIONS = 4;

/** The first protocol version whose agents copy, back up and restore volumes, and record the history of their data. */
export const FIRST_PROTOCOL_WITH_VOLUME_OPERATIONS = 5;

/**
 * The first protocol version that supports prepared tasks, which must not start yet. An older agent would start them
 * while the tasks that they replace are still running.
 */
export const FIRST_PROTOCOL_WITH_PREPARATION = 3;

/** The first protocol version that supports the containers of `davit run`, and variables for `davit exec`. */
export const FIRST_PROTOCOL_WITH_ONE_OFFS = 5;

/** The first protocol version whose agents install the watchdog, which kills a task when the task's lease expires. */
const FIRST_PROTOCOL_WITH_WATCHDOG = 6;

/**
 * The first protocol version whose function runtime knows `max_body` and the settings of a Wrangler file (the
 * configuration of Cloudflare Workers).
 */
const FIRST_PROTOCOL_WITH_FUNCTION_SETTINGS = 7;

/** The first protocol version whose agents prove that they have accepted another coordinator. */
export const FIRST_PROTOCOL_WITH_EPOCH_PROOF = 6;

/** The first protocol version whose nodes can run a primary or standby coordinator, or be the tie-breaking witness. */
export const FIRST_PROTOCOL_WITH_STANDBY = 6;

const FIRST_PROTOCOL_WITH_SIDECARS = 7;

export const FIRST_PROTOCOL_WITH_PROGRAMS = 8;

/** The first protocol version whose agents answer clients over IPv6. */
export const FIRST_PROTOCOL_WITH_IPV6 = 8;

/** The first protocol version whose agents know sites, gateways, and peers without a fixed address. */
export const FIRST_PROTOCOL_WITH_EDGE_NODES = 8;

/** The first protocol version whose agents read `RoutesFrame.packed`. */
export const FIRST_PROTOCOL_WITH_PACKED_ROUTES = 8;

/** The first protocol version with writable single files, nested and edited folders, and lasting volumes of images. */
export const FIRST_PROTOCOL_WITH_LOCAL_PATHS = 9;

/** The first protocol version whose ingress trusts load balancers, redirects host names and compresses. */
export const FIRST_PROTOCOL_WITH_TRUSTED_PROXIES = 9;

const FIRST_PROTOCOL_WITH_LARGE_PROJECTS = 9;

/** One detector for each template feature that not every agent supports. */
const FEATURE_DETECTORS: readonly ((template: TaskTemplate) => FeatureRequirement | undefined)[] = [
  ({ container }) =>
    isProgram(container) ? { protocol: FIRST_PROTOCOL_WITH_PROGRAMS, feature: "programs" } : undefined,
  ({ container }) =>
    isServerlessFunction(container) ? { protocol: FIRST_PROTOCOL_WITH_FUNCTIONS, feature: "functions" } : undefined,
  ({ container }) =>
    (container.env[RUNTIME_VARIABLES.maxBodyBytes] ?? container.env[RUNTIME_VARIABLES.worker]) === undefined
      ? undefined
      : { protocol: FIRST_PROTOCOL_WITH_FUNCTION_SETTINGS, feature: "functions with max_body or a Wrangler file" },
  ({ health: { probe } }) => {
    // Data from a newer davit may contain probe kinds that this version does not support either.
    const protocol = firstProtocolWithProbe(probe.kind) ?? Infinity;
    return protocol === 1 ? undefined : { protocol, feature: `${probe.kind} health checks` };
  },
  ({ container }) =>
    container.mounts.some((mount) => mount.kind === "tmpfs" && mount.options !== undefined)
      ? { protocol: 2, feature: "options of tmpfs beyond size and mode" }
      : undefined,
  ({ container }) =>
    container.mounts.some(({ kind }) => kind === "folder")
      ? { protocol: FIRST_PROTOCOL_WITH_FOLDERS, feature: "folders of a stack" }
      : undefined,
  ({ container }) =>
    secretUses(container).length > 0 ? { protocol: FIRST_PROTOCOL_WITH_SECRETS, feature: "secrets" } : undefined,
  ({ container }) =>
    isClusterImage(container.image)
      ? { protocol: FIRST_PROTOCOL_WITH_STORED_IMAGES, feature: "images without a registry" }
      : undefined,
  ({ container }) =>
    storedFoldersOf(container).length > 0
      ? { protocol: FIRST_PROTOCOL_WITH_BLOBS, feature: "large folders" }
      : undefined,
  ({ container }) =>
    functionHas(container, "files") || functionHas(container, "data")
      ? { protocol: FIRST_PROTOCOL_WITH_BLOBS, feature: "files and data of functions" }
      : undefined,
  ({ container }) =>
    FILE_VARIABLES.isLarge in container.env
      ? { protocol: FIRST_PROTOCOL_WITH_LARGE_PROJECTS, feature: "functions above 200 MiB or 20,000 files" }
      : undefined,
  ({ container }) =>
    container.networkMode === "service"
      ? { protocol: FIRST_PROTOCOL_WITH_SIDECARS, feature: "network_mode: service:NAME" }
      : undefined,
  ({ placement }) =>
    [...placement.constraints.map(({ attribute }) => attribute), ...placement.spreadOver].some(
      (attribute) => attribute === "node.site" || attribute === "node.edge",
    )
      ? { protocol: FIRST_PROTOCOL_WITH_EDGE_NODES, feature: "node.site and node.edge" }
      : undefined,
  ({ onLeaseLost }) =>
    onLeaseLost === "stop" ? { protocol: FIRST_PROTOCOL_WITH_WATCHDOG, feature: "on_lease_lost: stop" } : undefined,
];

/**
 * Returns the lowest PROTOCOL_VERSION whose agents support a kind of health check, or undefined if only a newer davit
 * has that kind.
 */
export function firstProtocolWithProbe(kind: string): number | undefined {
  return Object.hasOwn(PROBES, kind) ? PROBES[kind as ProbeKind].since : undefined;
}

/**
 * Returns the name of a feature in the template that agents of this protocol version do not support, or undefined if
 * they support all.
 */
export function findUnsupportedFeature(protocol: number, template: TaskTemplate): string | undefined {
  for (const detect of FEATURE_DETECTORS) {
    const requirement = detect(template);
    if (requirement !== undefined && requirement.protocol > protocol) return requirement.feature;
  }
  return undefined;
}
