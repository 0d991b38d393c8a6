// Lists what each protocol version added, and tells whether an agent, a coordinator or a binary has a feature. This is
// the only file that compares protocol versions to find that out. Pure.

import type { NodeId } from "../base/ids.ts";
import type { State } from "./world.ts";

/** The first PROTOCOL_VERSION with each feature. The releases 0.1.0 to 0.4.0 have the versions 1, 4, 8 and 9. */
export const FIRST_PROTOCOL = {
  /** Folders uploaded with a stack, and volumes that are initialised from a folder. */
  folders: 2,
  /** Agents run commands on their host. These commands are needed to delete data, and to upgrade without SSH. */
  hostCommands: 2,
  secrets: 2,
  tmpfsOptions: 2,
  /** Prepared tasks, which must not start yet. An older agent would start them beside the tasks that they replace. */
  preparation: 3,
  /** Tasks wait for the ports listed in `expose`. */
  exposedPorts: 4,
  functions: 4,
  storedImages: 4,
  /** The containers of `davit run`, and variables for `davit exec`. */
  oneOffs: 5,
  /** Previews (stacks that expire), and the Git commit of each service version. */
  previews: 5,
  /** Agents copy, back up and restore volumes, and record the history of their data. */
  volumeOperations: 5,
  /** Agents prove that they have accepted another coordinator. */
  epochProof: 6,
  /** Nodes can run a primary or standby coordinator, or be the tie-breaking witness. */
  standby: 6,
  /** Agents install the watchdog, which kills a task when the task's lease expires. */
  watchdog: 6,
  /** Blobs (layers of stored folders, and config files), and files and data for serverless functions. */
  blobs: 7,
  /** The function runtime knows `max_body` and Wrangler files (the configuration of Cloudflare Workers). */
  functionSettings: 7,
  sidecars: 7,
  /** Agents know sites, gateways, and peers without a fixed address. */
  edgeNodes: 8,
  /** Agents answer clients over IPv6. */
  ipv6: 8,
  /** Agents read `RoutesFrame.packed`. */
  packedRoutes: 8,
  programs: 8,
  /** The coordinator judges the risks of deleting data. */
  dataGuards: 9,
  /** The coordinator accepts the field `replaces` of a join. */
  hostReplacement: 9,
  largeProjects: 9,
  /** Writable single files, nested and edited folders, and lasting volumes of images. */
  localPaths: 9,
  /** The coordinator records the project of a stack. */
  projects: 9,
  /** The ingress trusts load balancers, redirects host names and compresses. */
  trustedProxies: 9,
  /** Agents check the volumes of local files for writes, and give them the files of a task's version. */
  sentFiles: 10,
  /** The coordinator records the sources of images and the env files of stacks, and keeps rolled-back images out. */
  stackInputs: 10,
  /** The coordinator accepts the field `automatic` of a service. */
  automaticUpdates: 10,
  /** Agents hold volumes at one moment for a backup. */
  moments: 10,
  /** The ingress holds requests while the only task of a route is replaced. */
  heldRequests: 10,
  /** Agents ignore health checks that fail during a pause on another node. */
  pauseReports: 11,
  /** Agents back up folders of their host, share a moment, restore data for a rebuild, and read single files. */
  clusterBackups: 11,
  /** Agents request the routes of a task while a service behind it is updated. */
  frontQuestions: 12,
  /** The coordinator finds dangers, records the branch of a deployment, and can keep services that a file lacks. */
  dangers: 12,
  /** Agents look into folders and volumes, and start no task while one of its known folders is gone. */
  knownFolders: 12,
  /** Agents merge edited files into a volume that tasks have written to, and list chosen paths of a volume. */
  mergedEdits: 12,
} as const;

export type Feature = keyof typeof FIRST_PROTOCOL;

/** What an agent, a coordinator or a binary reports about itself. */
export type Build = { readonly protocol?: number | undefined };

/** The first agents reported no version. A node that has not reported yet counts as one of them. */
export function protocolOf(build: Build | undefined): number {
  return build?.protocol ?? 1;
}

/** A number stands for all that this version has. The kinds of health checks have their versions in `PROBES`. */
export function supports(build: Build | undefined, feature: Feature | number): boolean {
  return protocolOf(build) >= (typeof feature === "number" ? feature : FIRST_PROTOCOL[feature]);
}

/** The PROTOCOL_VERSION of the previous release. It is the only other release that works together with this one. */
export const PREVIOUS_PROTOCOL = 11;

/** Whether a build is older than the previous release. A node that has not reported yet is not known to be. */
export function isOutdated(build: Build | undefined): boolean {
  return build !== undefined && protocolOf(build) < PREVIOUS_PROTOCOL;
}

export function nodeSupports({ nodeStatus }: State, id: NodeId, feature: Feature): boolean {
  return supports(nodeStatus.get(id), feature);
}
