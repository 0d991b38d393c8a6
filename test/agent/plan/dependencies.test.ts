// Tests the waits for dependencies that the simulator's hosts cannot bring about. test/sim/start-order.test.ts has the rest.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import { firstRun } from "#workers/agent/plan/base/transitions.ts";
import { dependencyWaitOf } from "#workers/agent/plan/dependencies.ts";
import { NODE_ID, taskAssignmentOf, taskId } from "../agent-world.ts";

type Case = {
  readonly routes?: Partial<ServiceRoutes>;
  /** The dependency's task on this node, which has not started yet. */
  readonly db?: Partial<TaskAssignment>;
  readonly web?: Partial<TaskAssignment>;
};

const ROUTES = { kind: "service", name: "db", shortName: "db", balance: "random" } as const;

test.each<[string, boolean, Case]>([
  ["a dependency that is starting here", true, { db: {} }],
  ["a dependency whose next task is queued", true, { routes: { absence: "queued" } }],
  ["a dependency that sleeps without a task", false, { routes: { waking: [80] } }],
  ["a dependency that sleeps frozen", false, { db: {}, routes: { isFrozen: true } }],
  ["a job", false, { db: { isJob: true } }],
  ["the first start of a new version", false, { db: {}, web: { monitorMs: 5_000 } }],
])("after a reboot, the wait for %s is %s", (_, waits, { routes, db, web }) => {
  const task = taskAssignmentOf(2, { serviceName: "db", ...db });
  const lists = { networks: [], ports: [], namedPorts: [], endpoints: [] };
  const wait = dependencyWaitOf(
    {
      nodeId: NODE_ID,
      tasks: new Map(db === undefined ? [] : [[task.taskId, task]]),
      runs: new Map(),
      routesOf: () => ({ ...ROUTES, ...lists, serviceId: task.serviceId, ...routes }),
      readinessOf: () => "unheard",
      reboot: { ageMs: 0, lostServices: undefined },
      nowMs: 0,
    },
    taskAssignmentOf(1, { dependsOn: ["db"], ...web }),
    firstRun(taskId(1), "boot-2", 0),
  );
  expect(wait !== undefined).toBe(waits);
});
