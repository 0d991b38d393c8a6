// Creates and removes the one-off services of `davit run`. A one-off service is a job with one task, whose container
// settings are copied from another service. The scheduler places the task on the node that has its volumes. The task
// gets no traffic, and its container starts only when a user has attached. Pure.

import { DavitError } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import { programOf } from "../../base/program-name.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { mainServiceOf } from "../../facts/services/sidecars.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import type { Service } from "../../model/records.ts";
import { withStackIdle } from "../../model/scale.ts";
import { oneOffName } from "../../model/services/one-off-name.ts";
import { isProgram } from "../../model/services/program.ts";
import type { ContainerSpec, ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import { isDatabaseServer } from "../../model/volumes/database-files.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, standardEvent } from "../base/command.ts";
import { resolveService } from "../base/resolve.ts";
import type { IncomingSecret } from "../checks/check-secrets.ts";
import { checkService } from "../checks/check-spec.ts";
import { newService } from "../services/services.ts";
import { versionRecord } from "../services/versions.ts";
import { prepareOneOff } from "./deploy-stack.ts";

export type OneOffOptions = Pick<ContainerSpec, "command" | "entrypoint" | "user" | "workingDir" | "env"> & {
  readonly tty: boolean;
};

/** Whether the container may start the service's own server. An argument or a variable may choose another folder. */
export function runsOwnCommand({ command, entrypoint, env }: OneOffOptions): boolean {
  const startsServer = command === undefined || (command.length === 1 && isDatabaseServer(command[0] ?? ""));
  return startsServer && entrypoint === undefined && Object.keys(env).length === 0;
}

/**
 * A stack that contains one service, as defined in the Compose file. That definition may differ from the deployed
 * service.
 */
export type OneOffTemplate = { readonly stack: StackSpec; readonly secrets: readonly IncomingSecret[] };

/**
 * Creates a one-off service as a copy of a deployed service. Throws `conflict` if that service is a serverless
 * function, and `not_supported` if all agents are too old.
 */
export function createOneOff(ref: string, options: OneOffOptions): Command<Service> {
  return (state, context) => {
    const source = resolveService(state, ref);
    return copyService(currentVersion(state, source).spec, source, options)(state, context);
  };
}

/** Like `createOneOff`, but the service need not be deployed, and a deployed one is not changed. */
export function createOneOffFromTemplate({ stack, secrets }: OneOffTemplate, options: OneOffOptions): Command<Service> {
  return (state, context) => {
    const prepared = prepareOneOff(stack, secrets)(state, context);
    const spec = prepared.result;
    const source = [...state.service.values()].find(
      (service) => service.name === spec.name && service.stack === stack.name,
    );
    const copy = copyService(spec, source, options)(state, context);
    return {
      ...copy,
      changes: [...prepared.changes, ...copy.changes],
      preconditions: [...prepared.preconditions, ...copy.preconditions],
      events: [...prepared.events, ...copy.events],
    };
  };
}

/** Creates a one-off service from `sourceSpec`. */
function copyService(
  sourceSpec: ServiceSpec,
  deployedService: Service | undefined,
  options: OneOffOptions,
): Command<Service> {
  return (state, context) => {
    if (isServerlessFunction(sourceSpec.template.container))
      throw new DavitError(
        "conflict",
        `cannot run a command for ${sourceSpec.name}: it is a function, so it has no image`,
        { hint: "run the function on your machine with `davit function dev`" },
      );
    if (isProgram(sourceSpec.template.container))
      throw new DavitError("not_supported", `cannot run a command for ${sourceSpec.name}: it is a program`, {
        hint: `run the command beside a running task: \`davit service exec ${sourceSpec.name} COMMAND\``,
      });
    const main = mainServiceOf(sourceSpec.template);
    if (main !== undefined)
      throw new DavitError(
        "not_supported",
        `cannot run a command for ${sourceSpec.name}: it uses the network of ${main}`,
        { hint: `run the command in its container: \`davit service exec ${sourceSpec.name} COMMAND\`` },
      );
    const id = context.newId<"service">();
    const name = oneOffName(sourceSpec.name, id);
    const spec = withStackIdle(oneOffSpec(name, sourceSpec, options), sourceSpec.stackIdleMs);
    checkService(`run ${sourceSpec.name}`, spec, context);
    const changeSet = new ChangeSet();
    const record = changeSet.create("service", {
      ...newService(id, spec, context.nowMs),
      job: { suspended: false, requestedRunCount: 0 },
      oneOffSourceId: deployedService?.oneOffSourceId ?? deployedService?.id ?? id,
    });
    // If the deployed service has the same image tag, reuse its digest. The container then runs the same code as the
    // service's tasks.
    const deployed = deployedService && currentVersion(state, deployedService);
    const hasSameImage = deployed?.spec.template.container.image === sourceSpec.template.container.image;
    const imageDigest = hasSameImage ? deployed.imageDigest : undefined;
    const version = { ...versionRecord(id, 1, spec, "created", context), ...(imageDigest && { imageDigest }) };
    changeSet.addChange({ op: "put", kind: "serviceVersion", record: version });
    // Arguments may contain passwords, so only the program is recorded.
    const program =
      programOf(options.entrypoint ?? options.command ?? []) ??
      (options.command ? "a command" : "the service's command");
    changeSet.addEvent(standardEvent("service.created", record, `runs ${program} once`));
    return changeSet.finish(record);
  };
}

/**
 * Builds the one-off service's specification from that of its source. Leaves out the settings that make a service
 * reachable, keep it running, or place it relative to the tasks of other services.
 */
function oneOffSpec(
  name: string,
  { stack, links, unpinned, template, update, rollback }: ServiceSpec,
  options: OneOffOptions,
): ServiceSpec {
  const { hostname: _hostname, postStart: _postStart, preStop: _preStop, command, ...container } = template.container;
  const { resources, placement } = template;
  return {
    name,
    ...optionalField("stack", stack),
    ...optionalField("links", links),
    ...optionalField("unpinned", unpinned),
    labels: {},
    mode: { kind: "replicated-job", completions: 1, concurrency: 0 },
    job: { after: [], overlap: "forbid", startingDeadlineMs: 0, timeoutMs: 0, keptRuns: 1 },
    update: withoutStrategy(update),
    rollback: withoutStrategy(rollback),
    template: {
      container: {
        ...container,
        // As in Docker, overriding the entrypoint also drops the service's command.
        ...(command === undefined || options.entrypoint !== undefined ? {} : { command }),
        ...options,
        env: { ...container.env, ...options.env },
        ...(container.secretEnv && {
          secretEnv: container.secretEnv.filter(({ variable }) => !(variable in options.env)),
        }),
        openStdin: true,
      },
      // Reserve nothing, so that the container also fits on a node that is fully reserved.
      resources: { ...resources, reservations: { ...resources.reservations, cpus: 0, memoryBytes: 0 } },
      placement: {
        constraints: placement.constraints,
        platforms: placement.platforms,
        spreadOver: [],
        maxPerNode: 0,
      },
      restart: { ...template.restart, condition: "none" },
      health: { ...template.health, probe: { kind: "none" } },
      ports: [],
      networks: template.networks.map(({ network }) => ({ network, aliases: [] })),
      settleMs: template.settleMs,
      onLeaseLost: "keep",
    },
  };
}

function withoutStrategy({ strategy: _strategy, ...policy }: ServiceSpec["update"]): ServiceSpec["update"] {
  return policy;
}

/** Removes the given one-off services, if they still exist. The scheduler then removes their containers. */
export function removeOneOffs(state: State, ids: readonly string[]): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const service of ids.flatMap((id) => state.service.get(id) ?? [])) {
    changeSet.remove("service", service);
    changeSet.addEvent(standardEvent("service.removed", service, "its command has ended"));
  }
  return changeSet.finish(undefined);
}
