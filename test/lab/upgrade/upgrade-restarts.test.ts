// Tests on a real host that services without a restart policy go on as under 0.6.0, and that a container of 0.6.0
// starts again with its files. It also compares how soon a leftover PID file heals, and exports the stack.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { containers, davit, lab, must, startOld, takeDown } from "../harness/upgrade-cluster.ts";

const UNTIL_TOLD = "until test -e /end; do sleep 0.2; done; busybox rm /end";

afterAll(takeDown);

async function taskOf(binary: string, service: string): Promise<TaskView | undefined> {
  const { stdout, exitCode } = await davit(binary, ["service", "ps", `shop_${service}`, "--json"]);
  return exitCode === 0 ? (JSON.parse(stdout) as TaskView[]).find(({ desired }) => desired === "running") : undefined;
}

/** Runs a line on the host with the service's container as $c, and waits for a later attempt to be healthy. */
async function endWith(binary: string, service: string, line: string): Promise<{ readonly isSame: boolean }> {
  const before = (await taskOf(binary, service)) ?? expect.fail(`no task: ${service}`);
  await lab.on("n1", `c=${before.containerId}; ${line}`);
  const tookMs = await waitUntil(`${service} runs again`, 120_000, async () => {
    const { attempt = 0, healthy } = (await taskOf(binary, service)) ?? {};
    return attempt > before.attempt && healthy === true;
  });
  process.stdout.write(`${service}, ${binary === BINARY ? "now" : "0.6.0"}: healthy after ${Math.round(tookMs)} ms\n`);
  return { isSame: (await taskOf(binary, service))?.containerId === before.containerId };
}

test("an upgrade replaces no task, workers go on, and going back leaves all services running", async () => {
  const old = await buildOldVersion("0.6.0");
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await startOld(old, ["n1"]);
  const sh = (text: string) => ({ image: `${lab.registry}/web:v1`, init: true, command: ["sh", "-c", text] });
  const deploy = (binary: string, edition: number): Promise<string> => {
    const services = {
      worker: { ...sh(UNTIL_TOLD), environment: { EDITION: edition } },
      quiet: sh(UNTIL_TOLD),
      rails: { ...sh("test -e /pid && exit 1; touch /pid; exec busybox httpd -f -p 80"), expose: [80] },
    };
    return must(binary, ["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services }) });
  };
  const [tell, kill] = ["docker exec -d $c touch /end", "docker kill $c"];
  await deploy(old, 1);
  expect(await endWith(old, "worker", tell)).toEqual({ isSame: false });
  await endWith(old, "rails", kill);
  const before = await containers(["n1"]);

  await must(BINARY, ["upgrade", "--yes"]);
  const exported = mkdtempSync(join(lab.directory, "export-"));
  onTestFinished(() => rmSync(exported, { recursive: true }));
  const exportShop = ["export", "--compose", "--name", "shop", "-o", exported];
  expect(await davit(BINARY, exportShop)).toMatchObject({
    exitCode: 4,
    stderr: expect.stringContaining("run davit deploy once"),
  });
  expect(await deploy(BINARY, 1)).toContain("nothing to change");
  expect(await davit(BINARY, exportShop)).toMatchObject({
    exitCode: 0,
    stderr: expect.not.stringContaining("warning"),
  });
  expect(readFileSync(join(exported, "compose.yaml"), "utf8")).toContain(UNTIL_TOLD);
  expect(await must(BINARY, ["deploy"], { cwd: exported })).toContain("nothing to change");
  expect(await containers(["n1"])).toEqual(before);
  expect(await endWith(BINARY, "quiet", tell)).toEqual({ isSame: true });
  expect(await endWith(BINARY, "rails", kill)).toEqual({ isSame: false });
  await deploy(BINARY, 2);
  expect(await endWith(BINARY, "worker", tell)).toEqual({ isSame: true });

  await must(BINARY, ["upgrade", "--back", "--yes"]);
  await waitUntil("all services work", 120_000, async () => {
    const tasks = await Promise.all(["worker", "quiet", "rails"].map((service) => taskOf(old, service)));
    const running = (await containers(["n1"])).join();
    return tasks.every((task) => task?.healthy === true && running.includes(task.containerId ?? "none"));
  });
}, 600_000);
