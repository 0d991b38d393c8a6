// Tests on a real host that a replica with data keeps the host name that it had under 0.4.0.

import { afterAll, expect, test } from "vitest";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { upgradeInSteps, containers, davit, lab, must, startOld, takeDown } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test("an upgrade replaces no task, and a replica keeps its name over a reboot, a restart and a removal", async () => {
  const old = await buildOldVersion("0.4.0");
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await startOld(old, ["n1"]);
  const base = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s", volumes: ["data:/data"] };
  const services = {
    migrate: { ...base, restart: "on-failure", command: "sh -c 'echo ran >>/data/log'" },
    db: { ...base, depends_on: { migrate: { condition: "service_completed_successfully" } } },
  };
  const deploy = (binary: string): Promise<string> =>
    must(binary, ["deploy", "-f", "-", "--name", "shop"], {
      stdin: JSON.stringify({ services, volumes: { data: {} } }),
    });
  const inDb = ["service", "exec", "shop_db", "--"];
  const hostname = [...inDb, "hostname"];
  await deploy(old);
  const [before, name] = [await containers(["n1"]), await must(old, hostname)];

  await upgradeInSteps();
  await deploy(BINARY);
  expect(await containers(["n1"])).toEqual(before);
  expect(await must(BINARY, [...inDb, "cat", "/data/log"])).toBe("ran\n");

  await lab.stop("n1");
  await lab.start("n1");
  await waitUntil("the replica runs again", 120_000, async () => (await davit(BINARY, hostname)).exitCode === 0);
  expect(await must(BINARY, hostname)).toBe(name);
  await must(BINARY, ["service", "restart", "shop_db"]);
  expect(await must(BINARY, hostname)).toBe(name);
  await must(BINARY, ["stack", "rm", "shop"]);
  await deploy(BINARY);
  expect(await must(BINARY, hostname)).toBe(name);
}, 500_000);
