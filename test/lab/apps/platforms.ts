// Gives Docker Compose on one host and davit on a cluster the same interface, so that both take the same test.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { cleanLab, type CoordinatorProcess, startCluster, waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import type { HostKind, Lab } from "../harness/lab.ts";
import type { CommandResult } from "../harness/run-command.ts";

export type Verb = "deploy" | "restart" | "status" | "tasks" | "logs" | "remove";

export type Platform = {
  readonly name: "compose" | "davit";
  readonly lab: Lab;
  /** Absent for Docker Compose. */
  readonly coordinator?: CoordinatorProcess;
  readonly hosts: readonly string[];
  /** The labels of a container that name its project and its service. */
  readonly labels: { readonly project: string; readonly service: string };
  /** Where the user keeps the project's files, as a path on this machine. */
  readonly folderOf: (project: string) => string;
  readonly run: (project: string, verb: Verb) => Promise<CommandResult>;
  /** Waits until the platform has reacted to the loss of a host. */
  readonly untilLost: (host: string) => Promise<unknown>;
  /** Names the tasks that the platform has yet to start or to stop. */
  readonly unsettled: (project: string) => Promise<readonly string[]>;
  readonly down: () => Promise<unknown>;
};

/** Longer than davit's own limit, so that davit can say why it failed. */
const COMMAND_MS = 330_000;
const LOSS_MS = 180_000;

const COMMANDS: Readonly<Record<Verb, Readonly<Record<Platform["name"], string>>>> = {
  deploy: { compose: "up --detach --quiet-pull", davit: "deploy" },
  restart: { compose: "restart", davit: "restart" },
  status: { compose: "ps", davit: "status" },
  tasks: { compose: "ps --all", davit: "ps --all" },
  logs: { compose: "logs --tail 40", davit: "logs --tail 40" },
  remove: { compose: "down", davit: "down" },
};

export async function startCompose(lab: Lab): Promise<Platform> {
  await cleanLab(lab);
  const hosts = await lab.upWith(["docker28"]);
  await lab.registryUp();
  await lab.copy(await condaProgram("docker-compose"), "n1", "/root/.docker/cli-plugins/docker-compose");
  return {
    name: "compose",
    lab,
    hosts,
    labels: { project: "com.docker.compose.project", service: "com.docker.compose.service" },
    folderOf: (project) => lab.pathOf("n1", `/opt/${project}`),
    run: (project, verb) =>
      lab.shell("n1", `docker compose --project-directory /opt/${project} ${COMMANDS[verb].compose}`, COMMAND_MS),
    untilLost: () => Promise.resolve(),
    unsettled: () => Promise.resolve([]),
    down: () => lab.down(),
  };
}

export async function startDavit(lab: Lab, kinds: readonly HostKind[]): Promise<Platform> {
  const { coordinator, nodes, down } = await startCluster({ lab, nodes: kinds });
  const folderOf = (project: string): string => join(coordinator.dataDir, "projects", project);
  return {
    name: "davit",
    lab,
    coordinator,
    hosts: nodes,
    labels: { project: "davit.stack", service: "davit.service" },
    folderOf,
    run: (project, verb) =>
      coordinator.cli(COMMANDS[verb].davit.split(" "), { cwd: folderOf(project), timeoutMs: COMMAND_MS }),
    untilLost: (host) => waitUntil(`the tasks of ${host} are replaced`, LOSS_MS, () => isReplaced(coordinator, host)),
    unsettled: async (project) => {
      await coordinator.untilConnected();
      const tasks = await coordinator.get<readonly TaskView[]>(`/v1/tasks?stack=${project}`);
      return tasks
        .filter((task) => !isSettled(task))
        .map(({ name, state, reason }) => `${name} is ${state}: ${reason}`);
    },
    down: () => {
      copyFileSync(coordinator.logPath, join(lab.directory, "apps-coordinator.log"));
      return down();
    },
  };
}

function isSettled({ desired, state, healthy, unseenSince }: TaskView): boolean {
  return state === "complete" || (desired === "running" && healthy === true && unseenSince === undefined);
}

/** A replacement need not get healthy, because it may depend on a task that waits for the host. */
async function isReplaced(coordinator: CoordinatorProcess, host: string): Promise<boolean> {
  const nodes = await coordinator.get<readonly NodeView[]>("/v1/nodes");
  if (!nodes.some(({ name, presence }) => name === host && presence === "lost")) return false;
  const tasks = await coordinator.get<readonly TaskView[]>("/v1/tasks");
  return !tasks.some(({ node, state }) => node !== host && ["assigned", "accepted", "preparing"].includes(state));
}
