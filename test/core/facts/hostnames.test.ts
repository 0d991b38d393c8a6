// Tests which replicas keep their host name, and which name that is.

import { expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { removeService, restartService } from "#core/commands/services/services.ts";
import { hostnameFor } from "#core/facts/volumes/hostnames.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { ContainerSpec, ServiceSpec } from "#core/model/services/service-spec.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { JOB, UPDATE } from "#test/fakes/world-model.ts";

const bind = (source: string): Mount => ({ kind: "bind", source, target: source, readOnly: false });
const DATA = { mounts: [bind("/srv/db")] };
const AS_JOB = { mode: { kind: "replicated-job", completions: 1, concurrency: 1 }, job: JOB } as const;

function db(changes: Partial<ContainerSpec>): ServiceSpec {
  const { template, ...spec } = serviceOf("shop", "db", { replicas: 1 });
  return { ...spec, template: { ...template, container: { ...template.container, ...changes } } };
}

function namesOf(model: StackModel, imagePaths: readonly string[] = []): readonly string[] {
  return model.running(model.idOf("db")).map((task) => {
    const { lastingHostname, container } = taskAssignment(model.state, task);
    return hostnameFor(lastingHostname, container, imagePaths) ?? "none";
  });
}

test.each<[string, ServiceSpec, readonly string[], readonly string[]]>([
  ["data", db(DATA), [], ["shop-db-1"]],
  ["data on each node", { ...db(DATA), mode: { kind: "global" } }, [], ["shop-db-n1", "shop-db-n2", "shop-db-n3"]],
  ["an image's VOLUME", db({}), ["/data"], ["shop-db-1"]],
  [
    "a VOLUME that updates leave behind",
    { ...db({}), update: { ...UPDATE, order: "start-first" } },
    ["/data"],
    ["none"],
  ],
  ["no data", db({}), [], ["none"]],
  ["a name of its own", db({ ...DATA, hostname: "mine" }), [], ["none"]],
  ["the host's network", db({ ...DATA, networkMode: "host" }), [], ["none"]],
  ["Docker's socket", db({ mounts: [...DATA.mounts, bind("/var/run/docker.sock")] }), [], ["none"]],
  ["runs of a job", { ...db(DATA), ...AS_JOB }, [], ["none"]],
])("a service with %s gets a lasting host name only if it needs one", (_, spec, imagePaths, names) => {
  const model = new StackModel();
  model.deployStack([spec]);
  expect(namesOf(model, imagePaths).toSorted()).toEqual(names);
});

test.each<[string, Partial<TaskStatus>]>([
  ["an older agent has started", { containerId: "0123456789abcdef" }],
  ["a restored coordinator finds", { containerId: "f".repeat(64), hostname: "0123456789ab" }],
])("a replica that %s keeps its present name, even after its service was removed", (_, status) => {
  const model = new StackModel();
  model.deployStack([db(DATA)]);
  const tasks = model.running(model.idOf("db"));
  model.status(tasks[0]?.id ?? expect.fail(), status);
  model.run(1_000);
  expect(model.running(model.idOf("db"))).toEqual(tasks);
  model.command(restartService({ ref: "shop_db" }));
  expect(namesOf(model)).toEqual(["0123456789ab"]);
  model.command(removeService({ ref: "shop_db" }));
  model.deployStack([db(DATA)]);
  expect(namesOf(model)).toEqual(["0123456789ab"]);
});
