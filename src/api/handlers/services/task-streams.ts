// Handles the WebSocket endpoints of `davit run`, `davit cp` and `davit port-forward`. As with `davit exec`, each
// request needs permission to change the stack and is recorded in the audit log. A one-off is the temporary container
// that `davit run` starts.

import type * as contract from "#contract/services/task-streams.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { resolveService, resolveTask } from "#core/commands/base/resolve.ts";
import { createOneOff, createOneOffFromTemplate, runsOwnCommand } from "#core/commands/stacks/one-off.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { HostStreamExit } from "#core/protocol/agent-api.ts";
import { encodeExecError, encodeExecFrame, EXEC_FRAME, type ExecFrame } from "#core/protocol/exec-frames.ts";
import { type Handlers, requireStackAccess, writeAuditEntry } from "../../server/bind.ts";
import type { Actor, ApiContext } from "../../server/context.ts";
import { planOf, requireConsent } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { OneOffTemplates } from "../../server/one-off-templates.ts";
import { taskView } from "../../views/base/task-views.ts";
import { encryptSecrets } from "../access/secrets.ts";
import { bridgeExec, parseArgv, parseEnv, requireWebSocket } from "./exec-bridge.ts";
import { openOneOff } from "./one-off.ts";
import { withOneOffDatabases } from "./shared-databases.ts";
import { serveSnapshotFiles } from "./snapshot-files.ts";

export function taskStreamHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const authorizeTask = (actor: Actor, c: ApiContext, action: string, ref: string) => {
    const world = backend.world();
    const task = resolveTask(world.state, ref);
    const view = taskView(world, task);
    requireStackAccess(deps, actor, action, view.stack);
    requireWebSocket(c);
    return { id: task.id, view, node: world.state.node.get(task.nodeId ?? "") };
  };

  return {
    ...oneOffHandlers(deps),
    "GET /v1/tasks/{ref}/files": async ({ params, query: { path, direction }, actor, c }) => {
      const { id, view, node } = authorizeTask(actor, c, "task.copy", params.ref);
      const { containerId } = view;
      if (isProgram(view))
        throw new DavitError("not_supported", `cannot copy files of ${view.name}: it is a program, not a container`, {
          hint: "use cat or tar with `davit exec -T`",
        });
      if (containerId === undefined) throw new DavitError("unavailable", `${view.name} has no container yet`);
      await writeAuditEntry(
        deps,
        actor,
        "task.copy",
        view.name,
        `${direction === "upload" ? "writes to" : "reads"} ${path}`,
      );
      return await bridgeExec({ deps, actor, c, node, encodeFrame: encodeCopyFrame }, () =>
        backend.openTaskStream(id, { kind: "copy", containerId, path, direction }),
      );
    },
    "GET /v1/services/{ref}/snapshot-files": ({ params, query, actor, c }) =>
      serveSnapshotFiles({ deps, actor, c }, params.ref, query),
    "GET /v1/tasks/{ref}/connect": async ({ params, query: { port }, actor, c }) => {
      const { id, view, node } = authorizeTask(actor, c, "task.connect", params.ref);
      await writeAuditEntry(deps, actor, "task.connect", view.name, `connects to port ${port}`);
      return await bridgeExec({ deps, actor, c, node }, () => backend.openTaskStream(id, { kind: "connect", port }));
    },
  };
}

function oneOffHandlers(deps: ApiDependencies) {
  const { backend } = deps;
  const templates = new OneOffTemplates(deps.options.clock);
  return {
    "POST /v1/stacks/{name}/run-templates": ({ params: { name }, body, actor }) => {
      if (body.name !== name)
        throw new DavitError(
          "invalid_input",
          `cannot run a container in stack ${name}: the specification names stack '${body.name}'`,
        );
      requireStackAccess(deps, actor, "service.run", name);
      const { secrets = [], source: _source, ...stack } = body;
      const template = { stack, secrets: encryptSecrets(backend, `run a container of ${name}`, secrets) };
      backend.dryRun(createOneOffFromTemplate(template, { env: {}, tty: false }));
      return { id: templates.add(actor, template) };
    },
    "GET /v1/services/{ref}/run": async ({ params: { ref }, query, actor, c }) => {
      const template = query.template === undefined ? undefined : templates.get(query.template, ref);
      const { name, stack } =
        template === undefined ? resolveService(backend.world().state, ref) : { name: ref, stack: template.stack.name };
      requireStackAccess(deps, actor, "service.run", stack);
      requireWebSocket(c);
      const { argv, entrypoint, cols = 0, rows = 0 } = query;
      const options = {
        ...optionalField("command", argv === undefined ? undefined : parseArgv(argv)),
        ...optionalField("entrypoint", entrypoint === undefined ? undefined : parseArgv(entrypoint)),
        ...optionalField("user", query.user),
        ...optionalField("workingDir", query.workdir),
        env: parseEnv(query.env ?? "{}"),
        tty: query.tty ?? false,
      };
      const create = template === undefined ? createOneOff(name, options) : createOneOffFromTemplate(template, options);
      const checked = runsOwnCommand(options) ? await withOneOffDatabases(backend, create, query) : create;
      // After this refusal, the user may agree and send the same template again.
      requireConsent(backend, actor, planOf(backend, checked).dangers ?? []);
      if (query.template !== undefined) templates.consume(query.template, ref);
      return await bridgeExec({ deps, actor, c, node: undefined }, () =>
        openOneOff(deps, actor, name, create, { cols, rows }),
      );
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Turns the exit frame of a failed copy into an error frame. */
function encodeCopyFrame({ type, payload }: ExecFrame): Uint8Array {
  if (type !== EXEC_FRAME.exit) return encodeExecFrame(type, payload);
  const { exitCode, said: errorOutput } = JSON.parse(new TextDecoder().decode(payload)) as HostStreamExit;
  if (exitCode === 0) return encodeExecFrame(type, Buffer.from(JSON.stringify({ exitCode })));
  const reason = errorOutput
    .replace(/^Error( response from daemon)?: /, "")
    .replaceAll(/\b[0-9a-f]{64}\b/g, (id) => id.slice(0, 12));
  return encodeExecError(reason === "" ? `exit code ${exitCode}` : reason);
}
