// Tests `davit docker` on real hosts, with Debian's docker command and with the newest.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ServiceDetailView, ServiceView } from "#contract/services/services.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { type DockerVersion, installDockerPrograms } from "../harness/docker-programs.ts";
import { testLab } from "../harness/lab.ts";

const lab = testLab();
let cluster: Cluster;
let folder: string;
let programs: Awaited<ReturnType<typeof installDockerPrograms>>;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  folder = mkdtempSync(join(lab.directory, "docker-"));
  programs = await installDockerPrograms(cluster, folder);
});
afterAll(async () => {
  // The next file gets the cluster without stacks, but these services have none.
  for (const { name, stack } of await cluster.coordinator.get<readonly ServiceView[]>("/v1/services"))
    if (stack === undefined) await cluster.coordinator.must(["service", "rm", name]);
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

function dockerOf(version: DockerVersion): (command: string) => Promise<string> {
  const options = { env: programs[version], cwd: folder, timeoutMs: 240_000 };
  return async (command) => (await cluster.coordinator.must(["docker", ...command.split(" ")], options)).trim();
}

function stackFile(): string {
  const web = {
    image: `${lab.registry}/web:v1`,
    secrets: ["key"],
    configs: [{ source: "page", target: "/www/page" }],
    deploy: { update_config: { monitor: "100ms" } },
  };
  const files = { secrets: { key: { file: "./key" } }, configs: { page: { file: "./page" } } };
  return JSON.stringify({ version: "3.8", services: { web }, ...files });
}

test.concurrent("docker 20.10 creates, scales, updates and removes a service, and runs a job", async () => {
  const docker = dockerOf("20.10");
  const image = `${lab.registry}/web`;
  await docker(`service create --name plain --update-monitor 100ms --update-parallelism 0 -p 18080:8080 ${image}:v1`);
  await docker("service scale plain=2");
  await docker(`service update --image ${image}:v2 plain`);
  const list = "service ls --filter name=plain --format {{.Replicas}},{{.Image}},{{.Ports}}";
  expect(await docker(list)).toBe(`2/2,${image}:v2,*:18080->8080/tcp`);
  expect(await docker("service logs plain")).toMatch(/^plain\.2\.\w+@n\d +\| web v2 starting/m);
  expect(await docker("service ps plain --filter desired-state=running --format {{.Name}}")).toBe("plain.1\nplain.2");
  await docker(`service create --name once --mode replicated-job ${image}:v1 echo finished`);
  expect(await docker("service logs --raw once")).toBe("finished");
  await docker("service rm plain once");
});

test.concurrent("the newest docker deploys a stack, and only a changed secret or config replaces its tasks", async () => {
  const docker = dockerOf("newest");
  const deploy = async (key: string, page: string): Promise<ServiceDetailView> => {
    for (const [name, text] of Object.entries({ key, page, "stack.yml": stackFile() }))
      writeFileSync(join(folder, name), text);
    await docker("stack deploy --detach=false -c stack.yml shop");
    return await cluster.coordinator.get("/v1/services/shop_web");
  };
  const first = await deploy("one", "first");
  // If the nodes were too busy to look the tag up, its digest is recorded only after the task has started.
  await waitUntil("the image's digest is known", 120_000, async () => {
    return (await cluster.coordinator.get<ServiceView>("/v1/services/shop_web")).imageDigest !== undefined;
  });
  expect((await deploy("one", "first")).tasks.map(({ id }) => id)).toEqual(first.tasks.map(({ id }) => id));
  await deploy("two", "second");
  const files = ["/run/secrets/key", "/www/page"];
  expect(await cluster.coordinator.must(["service", "exec", "shop_web", "cat", ...files])).toBe("twosecond");
  await expect(docker("ps")).rejects.toThrow("use `davit ps`");
  await docker("stack rm shop");
  for (const noun of ["secret", "config", "network"])
    expect(await docker(`${noun} ls --quiet --filter label=com.docker.stack.namespace=shop`)).toBe("");
});
