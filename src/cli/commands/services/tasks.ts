// Selects the tasks of a service for `davit exec`, `cp` and `port-forward`.

import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";
import { parsedFlag } from "../../base/flags.ts";

export const INDEX_FLAG = parsedFlag("N", parseIndex, "the number of the replica");

function parseIndex(text: string): number {
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new DavitError("invalid_input", `'${text}' is not the number of a replica`);
  return Number(text);
}

/**
 * Returns the running tasks on reachable nodes, or only those of replica `index`. Tasks that are being stopped come
 * last. Throws `unavailable` if there is none. A task's `unseenSince` is set if its node is unreachable.
 */
export async function findRunningTasks(
  context: CliContext,
  { id, name, stopped, asleep }: ServiceView,
  index: number | undefined,
): Promise<readonly [TaskView, ...TaskView[]]> {
  const client = await context.client();
  const runningTasks = (await client("GET /v1/services/{ref}/tasks", { ref: id })).filter(
    (task) => task.state === "running" && task.slot === (index ?? task.slot),
  );
  const [first, ...others] = runningTasks
    .filter((task) => task.unseenSince === undefined)
    .toSorted((a, b) => Number(b.desired === "running") - Number(a.desired === "running"));
  if (first !== undefined) return [first, ...others];
  if (stopped === true || asleep === true)
    throw new DavitError(
      "unavailable",
      `${name} is ${stopped === true ? "stopped" : "scaled down, because it is idle"}`,
      {
        hint: `start it: \`davit start ${name}\``,
      },
    );
  const lostNodes = new Set(runningTasks.flatMap(({ node, desired }) => (desired === "running" ? (node ?? []) : [])));
  if (lostNodes.size > 0)
    throw new DavitError("unavailable", `${name} runs only on nodes that are lost: ${[...lostNodes].join(", ")}`, {
      hint: "`davit status` says how to bring them back",
    });
  throw new DavitError(
    "unavailable",
    `${name} has no running task${index === undefined ? "" : ` with the number ${index}`}`,
    {
      hint: `\`davit ps -a ${name}\` shows its tasks`,
    },
  );
}
