// Tests on real hosts which version of an application runs after its migration has succeeded or failed, and after
// rollbacks.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { type Cluster, sharedCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchTaskPage, LabStack, type ServiceText } from "../harness/stack.ts";

const SUCCESS = { exitCode: 0 };
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await sharedCluster(testLab());
  stack = new LabStack(cluster, "ordered");
});
afterAll(() => cluster.down());
afterEach(() => stack.remove());

function release(tag: string, script: string, migration: ServiceText = {}): Record<string, ServiceText> {
  const common = { image: stack.image(tag), stop_grace_period: "1s" };
  return {
    migrate: { ...common, command: ["sh", "-c", script], ...migration },
    app: { ...common, depends_on: { migrate: { condition: "service_completed_successfully" } } },
  };
}

async function appPage(): Promise<string> {
  const [task = expect.fail("the application has no task")] = await stack.tasks("app");
  return await fetchTaskPage(cluster, task);
}

test("an application is updated after its migration has succeeded, and keeps its container if that fails", async () => {
  await stack.mustDeploy(release("v1", "true"));
  // The migrations run long enough to count as healthy.
  expect(await stack.deploy(release("v2", "sleep 15"), ["app"])).toMatchObject(SUCCESS);
  expect(await stack.tasks("migrate")).toMatchObject([{ specVersion: 2, state: "complete" }]);
  const containers = await stack.containers("app");
  for (let attempt = 0; attempt < 2; attempt++) {
    const { exitCode, stderr } = await stack.deploy(release("v3", "sleep 15; exit 1"));
    expect(exitCode).not.toBe(0);
    expect(stderr).toContain("the old tasks keep running");
    expect(stderr).toContain("davit service logs ordered_migrate");
  }
  await cluster.coordinator.must(["stack", "rollback", stack.name]);
  expect(await stack.containers("app")).toEqual(containers);
  expect(await appPage()).toContain("v2");
}, 300_000);

test("a rollback does not run the earlier migration again, and the next deployment runs the new one", async () => {
  const deploy = (tag: string, script: string): ReturnType<LabStack["deploy"]> =>
    stack.deploy(release(tag, script, { volumes: ["runs:/runs"] }), [], ["runs"]);
  const hasRunOnce = "test $$(grep -c x /runs/first) = 1";
  expect(await deploy("v1", "echo x >> /runs/first")).toMatchObject(SUCCESS);
  expect(await deploy("v2", hasRunOnce)).toMatchObject(SUCCESS);
  await cluster.coordinator.must(["stack", "rollback", stack.name]);
  expect(await appPage()).toContain("v1");
  expect((await cluster.coordinator.cli(["stack", "ls"])).stdout).toContain("healthy (1 completed)");
  expect((await deploy("v1", "echo x >> /runs/first")).stderr).toContain("completed earlier, and not run again");
  expect(await deploy("v2", hasRunOnce)).toMatchObject(SUCCESS);
  expect(await stack.tasks("migrate")).toMatchObject([{ specVersion: 3, state: "complete" }]);
});

test("a migration that completes at its fourth attempt leaves no problem", async () => {
  const script = "echo x >> /state/tries; test $$(grep -c x /state/tries) -gt 3";
  const services = release("v1", script, { restart: "on-failure", volumes: ["state:/state"] });
  expect(await stack.deploy(services, ["--timeout", "2m"], ["state"])).toMatchObject(SUCCESS);
  expect((await cluster.coordinator.cli(["status"])).stdout).not.toContain("keeps crashing");
});

test("an automatic rollback skips the version that the user has rolled back", async () => {
  const app = (tag: string, action = "rollback"): ServiceText => ({
    image: stack.image(tag),
    stop_grace_period: "1s",
    environment: { ACTION: action },
    deploy: { update_config: { failure_action: action, monitor: "4s" } },
  });
  for (const tag of ["v1", "v2"])
    expect(await stack.deploy({ app: app(tag) }, ["--wait-monitor"])).toMatchObject(SUCCESS);
  await cluster.coordinator.must(["service", "rollback", "ordered_app"]);
  for (const action of ["pause", "rollback"])
    expect(await stack.deploy({ app: app("bad", action) }, ["--wait-monitor"])).not.toMatchObject(SUCCESS);
  expect(await appPage()).toContain("v1");
});
