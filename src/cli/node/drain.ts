// Defines `davit node drain`, which moves a node's tasks to other nodes and waits until the node is empty.

import { buildCommand } from "@stricli/core";
import { DavitError } from "../../core/model/errors.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { agrees, type CliContext, note, say } from "../context.ts";
import { parseDuration } from "../durations.ts";
import { waitForChange } from "../poll.ts";
import { nodeNames, oneRef } from "../refs.ts";
import { untilArrived } from "../volume-data.ts";
import { WAIT_FLAGS, type WaitFlags } from "../wait.ts";
import { boundVolumes, placesOf } from "./bound-volumes.ts";

const MAX_NAMES = 8;

type Flags = Omit<WaitFlags, "waitMonitor"> & {
  readonly deadline?: number;
  readonly yes: boolean;
  readonly moveVolumes: boolean;
};

export const nodeDrain = buildCommand<Flags, [string], CliContext>({
  docs: {
    brief: "move a node's tasks to other nodes, and wait until it is empty",
    fullDescription:
      "Each replacement starts before the old task stops. update_config.parallelism limits how many tasks of a service move at once. Tasks that no other node can run are stopped at once. With --deadline they continue until then, and then everything that is still on the node is stopped. Services with local data on the node stop until davit node activate: davit lists them first. With --move-volumes their data moves to other nodes before, one volume after the other.",
  },
  parameters: {
    positional: oneRef("NODE", "name, ID or start of the ID", nodeNames),
    flags: {
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
      deadline: {
        kind: "parsed",
        parse: parseDuration,
        optional: true,
        brief: "stop all tasks that are left after this time",
        placeholder: "TIME",
      },
      moveVolumes: {
        kind: "boolean",
        brief: "first move the volumes of services that would stop to other nodes",
        default: false,
      },
      yes: { kind: "boolean", brief: "do not ask", default: false },
    },
    aliases: { y: "yes" },
  },
  func: drain,
});

async function drain(this: CliContext, flags: Flags, ref: string): Promise<void> {
  const { deadline, yes } = flags;
  if (flags.moveVolumes && !(await moveVolumes(this, ref, flags))) return;
  if (!(await isAgreed(this, ref, yes))) return note(this, "nothing was changed");
  const client = await this.client();
  const until = deadline === undefined ? {} : { drainDeadlineMs: deadline };
  const node = await client("PATCH /v1/nodes/{ref}", { ref, body: { availability: "drain", ...until } });
  if (flags.detach) return say(this, `${node.name} is draining`);
  await untilDrained(this, node, flags.timeout);
}

/**
 * Moves the node's volumes one at a time, so that few services are stopped at once. Returns false if the user stops
 * waiting. Throws `conflict` if a volume did not move, --yes is not set and the user cannot be prompted.
 */
async function moveVolumes(context: CliContext, ref: string, { timeout, yes }: Flags): Promise<boolean> {
  const client = await context.client();
  const node = await client("GET /v1/nodes/{ref}", { ref });
  const tried = new Set<string>();
  for (;;) {
    const next = (await boundVolumes(context, node)).find(({ volume }) => !tried.has(volume.name));
    if (next === undefined) break;
    const { id, name } = next.volume;
    try {
      const volume = await client("POST /v1/volumes/{ref}/move", { ref: id, body: {} });
      if (!(await untilArrived(context, volume, { detach: false, timeout }))) return false;
    } catch (error) {
      if (!(error instanceof DavitError) || (error.code !== "conflict" && error.code !== "not_supported")) throw error;
      note(context, error.message);
    }
    tried.add(name);
  }
  const left = (await boundVolumes(context, node)).map(({ volume }) => volume.name);
  if (left.length === 0 || yes || context.canAsk) return true;
  throw new DavitError("conflict", `cannot drain ${node.name}: the data of ${left.join(", ")} did not move`, {
    wayOut: "run the command again with --yes to stop these services",
  });
}

/**
 * Lists the services that will stop because their data stays on the node, and asks for confirmation if there is a
 * terminal.
 */
async function isAgreed(context: CliContext, ref: string, yes: boolean): Promise<boolean> {
  const client = await context.client();
  const node = await client("GET /v1/nodes/{ref}", { ref });
  const { name } = node;
  const stopping = await boundVolumes(context, node);
  if (stopping.length === 0) return true;
  const [first] = stopping;
  note(
    context,
    `these services stop until ${name} is active again, because their data is there: ${placesOf(stopping)}\n  to move the data first: davit node drain ${name} --move-volumes; one volume: davit volume move ${first?.volume.name}`,
  );
  return yes || !context.canAsk || (await agrees(context, `Drain ${name}?`));
}

/** Waits until all tasks have left the node, and prints the result. Throws `timeout`. */
async function untilDrained(context: CliContext, node: NodeView, timeoutMs: number): Promise<void> {
  const client = await context.client();
  const seen = new Set<string>();
  const last = await waitForChange(context, {
    read: async () => {
      const left = (await client("GET /v1/nodes/{ref}/tasks", { ref: node.id })).filter(isStillThere);
      for (const task of left) seen.add(task.name);
      return { left, isDrained: left.length === 0 || (await waitOnlyForEngine(context, node, left)) };
    },
    isDone: ({ isDrained }) => isDrained,
    describe: ({ left }) => renderLeft(node.name, left),
    timeoutMs,
    what: "the drain",
    progressCommand: `davit ps --node ${node.name}`,
  });
  if (last === undefined) return;
  const { left, isDrained } = last;
  if (!isDrained)
    throw new DavitError("timeout", `drain ${renderLeft(node.name, left)}`, {
      details: left.filter((task) => task.reason !== "").map((task) => ({ where: task.name, message: task.reason })),
      wayOut: `the drain continues in the background: davit ps --node ${node.name} shows what is left; davit node activate ${node.name} ends it`,
    });
  tellHomeless(
    context,
    (await client("GET /v1/tasks")).filter(({ name }) => seen.has(name)),
  );
  say(context, left.length === 0 ? `${node.name} is empty` : renderUnstopped(node.name, left));
}

/**
 * Returns true if all these tasks should stop, but the node cannot stop them because its Docker engine does not
 * respond.
 */
async function waitOnlyForEngine(context: CliContext, { id }: NodeView, left: readonly TaskView[]): Promise<boolean> {
  if (left.some(({ desired }) => desired === "running")) return false;
  const client = await context.client();
  return (await client("GET /v1/nodes/{ref}", { ref: id })).engineTrouble !== undefined;
}

function renderUnstopped(name: string, left: readonly TaskView[]): string {
  const names = left.map((task) => task.name).join(", ");
  return `${name} is drained, but Docker does not answer there. These tasks may run until it does: ${names}`;
}

/** Prints the drained tasks that no other node can run, with the reason. */
function tellHomeless(context: CliContext, tasks: readonly TaskView[]): void {
  for (const task of tasks)
    if (task.node === undefined && task.reason !== "") note(context, `${task.name} has no other node: ${task.reason}`);
}

function renderLeft(name: string, left: readonly TaskView[]): string {
  const names = left.slice(0, MAX_NAMES).map((task) => task.name);
  const rest = left.length > MAX_NAMES ? ", …" : "";
  return `${name}: ${left.length} ${left.length === 1 ? "task" : "tasks"} left: ${names.join(", ")}${rest}`;
}

/** Ended tasks stay in the node's task list as history; they do not block the drain. */
function isStillThere(task: TaskView): boolean {
  return task.desired === "running" || ["accepted", "preparing", "ready", "starting", "running"].includes(task.state);
}
