// Tests the metrics of replicas, restarts, jobs, disks and problems.

import { expect, onTestFinished, test } from "vitest";
import { settle } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { deploy, serve, type Serving } from "../serving.ts";

async function scrape({ url }: Serving, token: string): Promise<string> {
  return (await fetch(`${url}/v1/metrics`, { headers: { authorization: `Bearer ${token}` } })).text();
}

test("the metrics show wanted and healthy replicas, restarts, a failed job and each problem", async () => {
  const serving = await serve();
  const { model } = serving.backend;
  model.node("n1");
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  await deploy(
    serving.client,
    stackOf("shop", [serviceOf("shop", "web"), { ...serviceOf("shop", "seed", { mode }), job: JOB }]),
  );
  serving.backend.run(20_000);
  for (const { id, run, slot } of model.state.task.values())
    if (slot === 1) model.status(id, { state: "failed", reason: "exit code 3", attempt: 3, exhausted: run === 1 });
  model.planUntilIdle();
  const metrics = await scrape(serving, await serving.tokenOf("viewer"));
  expect(metrics.split("\n")).toEqual(
    expect.arrayContaining([
      'davit_service_desired_replicas{service="shop_web",stack="shop"} 2',
      'davit_service_healthy_replicas{service="shop_web",stack="shop"} 1',
      'davit_job_failed{service="shop_seed",stack="shop"} 1',
      'davit_job_active_runs{service="shop_seed",stack="shop"} 0',
      'davit_job_last_success_timestamp_seconds{service="shop_seed",stack="shop"} 0',
      'davit_job_last_duration_seconds{service="shop_seed",stack="shop"} 20',
      'davit_problems{severity="error"} 0',
      'davit_problems{severity="warning"} 2',
    ]),
  );
  expect(metrics).not.toContain('replicas{service="shop_seed"');
  expect(metrics).toMatch(/^davit_task_restarts_total\{service="shop_web",node="n1",task="shop_web.1",id="\w+"\} 2$/m);
  expect(metrics).toMatch(/^davit_problem\{.*kind="job_failed",.*subject="shop_seed",stack="shop",.*\} 1$/m);
  expect(await scrape(serving, await serving.tokenOf("deployer", "blog"))).not.toContain("davit_problem{");
});

test("the metrics show the disks of the coordinator and of connected nodes", async () => {
  const serving = await serve();
  const { model, storageController, disk } = serving.backend;
  const [connected, lost] = [model.node("n1"), model.node("n2")];
  for (const id of [connected, lost])
    model.measured.set(id, { cpuFraction: 0, memoryUsedBytes: 0, diskFreeBytes: 40, diskTotalBytes: 100 });
  model.lose(lost);
  storageController.start();
  onTestFinished(() => storageController.stop());
  await settle();
  const metrics = await scrape(serving, await serving.tokenOf("viewer"));
  expect(metrics.match(/^davit_\w+_disk_.*/gm)).toEqual([
    'davit_node_disk_free_bytes{node="n1"} 40',
    'davit_node_disk_capacity_bytes{node="n1"} 100',
    `davit_coordinator_disk_free_bytes ${disk.freeBytes}`,
    `davit_coordinator_disk_capacity_bytes ${disk.totalBytes}`,
  ]);
});
