// Renders the report of `davit swarm import`: what differs in davit, which data must be migrated, and the commands for
// the migration, in order. Names come from the Swarm, so each is quoted for the shell. Pure.

import type { SwarmNode } from "#docker-api/swarm-types.ts";
import { quoteArgv } from "#ssh/base/quote.ts";
import { type DataCopy, type HostData, hostData, type UsedSecret } from "#swarm-import/data.ts";
import { secretPath } from "#swarm-import/stack-objects.ts";
import { isReplicated, nodeAddress, nodeName, type Swarm } from "#swarm-import/swarm.ts";
import type { Translation } from "#swarm-import/translate.ts";
import type { Manager } from "./read-swarm.ts";

export const REPORT_TITLE = "Import of a Swarm";

export type ReportInput = {
  readonly swarm: Swarm;
  readonly translation: Translation;
  readonly missingSecrets: readonly UsedSecret[];
  readonly refusals: readonly string[];
  readonly manager: Manager;
};

type Lines = readonly string[];

export function renderReport({ swarm, translation, missingSecrets, refusals, manager }: ReportInput): string {
  const { stacks, differences, sharedSecrets } = translation;
  const data = hostData(swarm);
  const volumes = data.filter(({ kind }) => kind === "volume");
  const user = /^(.*)@/.exec(manager.target ?? "")?.[1];
  const deploy = (stack: string, ...files: Lines): string =>
    quoteArgv(["davit", "deploy", ...files.flatMap((file) => ["-f", `${stack}/${file}`])]);
  const sections: readonly (readonly [string, Lines])[] = [
    ["Stacks", stacks.map(({ name }) => `${name}/compose.yaml`)],
    ["davit refuses these settings. Edit them first", refusals],
    ["What differs", differences.map(({ subject, text }) => `${subject}: ${text}`)],
    ["Data to bring over", data.flatMap(describeData)],
    [
      "While the Swarm runs, copy the secrets that have no value yet",
      missingSecrets.map((secret) => secretCommand(secret, user)),
    ],
    ["When the hosts are nodes of davit, mark them. On new hosts, write the new names", nodeCommands(swarm)],
    [
      "Create the secrets that belong to no single stack",
      sharedSecrets.map((name) => quoteArgv(["davit", "secret", "create", name, secretPath(name)])),
    ],
    [
      "Create the volumes, without starting anything",
      stacks.flatMap(({ name, stopped }) =>
        stopped === undefined ? [] : deploy(name, "compose.yaml", "stopped.yaml"),
      ),
    ],
    ...dataSections(volumes.filter(existsBeforeStart)),
    ["Start the stacks", stacks.map(({ name }) => deploy(name, "compose.yaml"))],
    ...dataSections(volumes.filter((volume) => !existsBeforeStart(volume))),
  ];
  const texts = sections.flatMap(([title, lines]) =>
    lines.length === 0 ? [] : [[`${title}:`, ...lines].join("\n  ")],
  );
  return [`${REPORT_TITLE}. Run its commands in this folder, as davit help from-swarm describes.`, ...texts].join(
    "\n\n",
  );
}

/**
 * Whether deploying stopped.yaml creates the volume. That file deploys the replicated services without starting them.
 * It creates neither the volumes of other services, nor per-replica volumes, which are created with their replica and
 * have another name in davit than in the Swarm.
 */
function existsBeforeStart({ name, services, copies }: HostData): boolean {
  return services.some(isReplicated) && copies.every(({ source }) => source === name);
}

function describeData({ kind, name, services, copies }: HostData): Lines {
  const places = copies.map(({ node, isInUse }) => `${nodeName(node)}${isInUse ? "" : " (an earlier task)"}`);
  const serviceNames = services.map(({ Spec }) => Spec.Name).join(", ");
  const where = places.length === 0 ? "the Swarm does not know its node: look on each host" : `on ${places.join(", ")}`;
  const line = `${kind} ${name} of ${serviceNames}: ${where}`;
  if (kind === "path") return [`${line}. It must exist on each node that may run the service`];
  if (copies.length < 2 || !services.some(isReplicated)) return [line];
  return [`${line}. Each of these nodes has its own data, but davit uses one. The commands below take the first`];
}

function dataSections(volumes: readonly HostData[]): readonly (readonly [string, Lines])[] {
  // A global service has a separate volume on each node, and finds it again on the same host.
  const isOnEachNode = ({ services }: HostData): boolean =>
    services.every(({ Spec }) => Spec.Mode?.Global ?? Spec.Mode?.GlobalJob);
  const commands = (command: (volume: HostData, copy: DataCopy) => Lines): Lines =>
    volumes.flatMap((volume) => {
      if (volume.copies.length === 0) return [`# ${volume.name}: find its host with \`docker volume ls\``];
      return volume.copies.slice(0, isOnEachNode(volume) ? undefined : 1).flatMap((copy) => command(volume, copy));
    });
  const adopt = (volume: HostData, copy: DataCopy): Lines => {
    if (copy.source !== volume.name) return [importCommand(volume, copy, nodeName(copy.node))];
    return isOnEachNode(volume)
      ? []
      : [quoteArgv(["davit", "volume", "adopt", volume.name, "--node", nodeName(copy.node)])];
  };
  return [
    ["On the same hosts, use the data where it is. Only a volume with a new name is copied", commands(adopt)],
    [
      "On new hosts, copy the data instead. NODE is the node that gets it",
      commands((volume, copy) => [importCommand(volume, copy, "NODE")]),
    ],
  ];
}

/**
 * Returns the command that copies a volume from a Swarm node into davit. It logs in as root, because only root can read
 * Docker's volume folders. A per-replica volume (whose name differs from `source`) gets no `--node`, because it is
 * already on the node of its replica.
 */
function importCommand({ name }: HostData, { node, source }: DataCopy, newNode: string): string {
  const archive = sshCommand("root", node, [
    "tar",
    "-c",
    "--sparse",
    "--numeric-owner",
    "-C",
    `/var/lib/docker/volumes/${source}/_data`,
    ".",
  ]);
  return `${archive} | ${quoteArgv(["davit", "volume", "import", name, ...(source === name ? ["--node", newNode] : [])])}`;
}

function secretCommand({ name, path, readableIn }: UsedSecret, user: string | undefined): string {
  if (readableIn === undefined) return `# no running task has ${name}: write its value to ${path}`;
  const { node, container, file } = readableIn;
  return `${sshCommand(user, node, ["docker", "exec", "-u", "0", container, "cat", file])} > ${quoteArgv([path])}`;
}

/** Quotes twice: for the local shell, and for the one on the host. */
function sshCommand(user: string | undefined, node: SwarmNode, argv: Lines): string {
  const login = `${user === undefined ? "" : `${user}@`}${nodeAddress(node)}`;
  return quoteArgv(["ssh", login, ...argv.map((word) => quoteArgv([word]))]);
}

function nodeCommands({ nodes, services }: Swarm): Lines {
  const usesRoles = services.some(({ Spec }) =>
    Spec.TaskTemplate?.Placement?.Constraints?.some((text) => text.includes("node.role")),
  );
  return nodes
    .toSorted((a, b) => (nodeName(a) < nodeName(b) ? -1 : 1))
    .flatMap((node) => {
      const { Labels, Role, Availability = "active" } = node.Spec;
      const labels = Object.entries(Labels ?? {}).map(([key, value]) => `${key}=${value}`);
      return [
        ...(labels.length > 0 ? [["label", nodeName(node), ...labels]] : []),
        ...(usesRoles && Role === "manager" ? [["update", nodeName(node), "--role", "manager"]] : []),
        ...(Availability === "active" ? [] : [[Availability, nodeName(node)]]),
      ].map((argv) => quoteArgv(["davit", "node", ...argv]));
    });
}
