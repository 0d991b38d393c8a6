// Handles the API endpoints for tasks.

import type * as contract from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { programOf } from "#core/base/program-name.ts";
import { findByNameOrId, resolveService, resolveTask } from "#core/commands/base/resolve.ts";
import { rebalance } from "#core/commands/services/rebalance.ts";
import { isDesiredOrNotTerminated } from "#core/facts/services/tasks.ts";
import { isOutdated } from "#core/model/features.ts";
import type { Task } from "#core/model/records.ts";
import type { TaskExecOptions } from "../../backend/backend.ts";
import { type Handlers, mutate, writeAuditEntry, requireStackAccess } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { taskView, compareTasks } from "../../views/base/task-views.ts";
import { isHistoryQuery, logStream, lookUpOrFallback } from "../logs/log-stream.ts";
import { bridgeExec, parseArgv, parseEnv, requireWebSocket } from "./exec-bridge.ts";

function describeExec(argv: readonly string[], node = "no node"): string {
  return `runs ${programOf(argv) ?? "a command"} on ${node}`;
}

export function taskHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const findTask = (ref: string): Task => resolveTask(backend.world().state, ref);

  return {
    "GET /v1/tasks": ({ query }) => {
      const world = backend.world();
      const { state } = world;
      const nodeId = query.node === undefined ? undefined : findByNameOrId("node", state.node.values(), query.node).id;
      const serviceId = query.service === undefined ? undefined : resolveService(state, query.service).id;
      return [...state.task.values()]
        .filter(
          (task) =>
            (nodeId === undefined || task.nodeId === nodeId) &&
            (serviceId === undefined || task.serviceId === serviceId),
        )
        .filter((task) => query.all === true || isDesiredOrNotTerminated(state, task))
        .map((task) => taskView(world, task))
        .filter((view) => query.stack === undefined || view.stack === query.stack)
        .sort(compareTasks);
    },
    "GET /v1/tasks/{ref}": ({ params }) => taskView(backend.world(), findTask(params.ref)),
    "GET /v1/tasks/{ref}/logs": ({ params: { ref }, query, actor }) => {
      const { value: id, notFoundError } = lookUpOrFallback<string>(() => findTask(ref).id, ref);
      // Successive tasks share a name such as web.1. A search of the log history includes all of them.
      const taskRef = isHistoryQuery(query) && query.attempt === undefined ? ref : id;
      return logStream(deps, actor, query, { taskRef, ...optionalField("notFound", notFoundError) });
    },
    "GET /v1/tasks/{ref}/exec": async ({ params, query, actor, c }) => {
      const task = findTask(params.ref);
      const view = taskView(backend.world(), task);
      requireStackAccess(deps, actor, "task.exec", view.stack);
      requireWebSocket(c);
      const { argv: _argv, workdir, env, ...rest } = query;
      const argv = parseArgv(query.argv);
      const options: TaskExecOptions = {
        ...rest,
        argv,
        tty: query.tty ?? false,
        ...optionalField("workingDir", workdir),
        ...(env === undefined ? {} : { env: parseEnv(env) }),
      };
      // An outdated agent may run the command without the variables.
      if (env !== undefined && isOutdated(backend.world().state.nodeStatus.get(task.nodeId ?? "")))
        throw new DavitError("not_supported", `the agent of ${view.node} is too old to set variables for a command`, {
          hint: "run `davit upgrade`, or prefix the command with 'env NAME=value'",
        });
      await writeAuditEntry(deps, actor, "task.exec", view.name, describeExec(argv, view.node));
      const node = task.nodeId === undefined ? undefined : backend.world().state.node.get(task.nodeId);
      return await bridgeExec({ deps, actor, c, node }, () => backend.openExec(task.id, options));
    },
    "POST /v1/rebalance": async ({ query, body, actor }) => {
      // Use the nodes' current connection states and metrics, but the stored records as they are at commit time.
      const command = rebalance({ worldOf: (state) => ({ ...backend.world(), state }), confirmedMoves: body.moves });
      if (query.dryRun === true) return { dryRun: true, revision: backend.revision(), ...backend.dryRun(command) };
      const { result, revision } = await mutate(deps, actor, "rebalance", command);
      return { dryRun: false, revision, ...result };
    },
  };
}
