// Tests how much `davit deploy` prints, and that its last line is true.

import { expect, test } from "vitest";
import { until } from "#test/api/serving.ts";
import { localProject } from "../../local-project.ts";

const NOTES = `name: shop
services:
  db:
    image: postgres:1
    environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: pw }
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: { test: pg_isready -U app, interval: 10s, timeout: 5s, retries: 5 }
  migrate:
    image: postgres:1
    command: psql postgres://app:pw@db/app -c "create table if not exists notes (t text)"
    depends_on: { db: { condition: service_healthy } }
  web:
    image: web:v1
    depends_on: { migrate: { condition: service_completed_successfully } }
volumes:
  data:`;
const ROUTE = "ingress: [{ host: shop.test, port: 80, tls: off }]";

async function deploy({ harness, backend }: Awaited<ReturnType<typeof localProject>>, ...flags: string[]) {
  const cli = harness();
  const { model } = backend;
  let code: number | undefined;
  void cli.run("deploy", ...flags).then((result) => (code = result));
  await until(() => {
    if (!cli.hasProgress) return code !== undefined;
    backend.run(500);
    for (const { id, serviceId } of model.state.task.values())
      if (
        model.state.service.get(serviceId)?.name === "shop_migrate" &&
        model.state.taskStatus.get(id)?.state === "running"
      )
        model.status(id, { state: "complete", exhausted: true });
    return false;
  });
  expect(code, cli.screen).toBe(0);
  backend.run(60_000);
  return { cli, lastLine: cli.screen.trim().split("\n").at(-1) };
}

test("the first deployment of three services prints at most 90 words, with one line for each service", async () => {
  const project = await localProject("", { "compose.yaml": NOTES });
  const { cli } = await deploy(project);
  expect(cli.screen.trim().split(/\s+/).length).toBeLessThanOrEqual(90);
  expect(cli.stdout).not.toContain("driver");
  expect(cli.stderr.replace(/^watching .*\n/m, "")).toMatch(
    /^( {2}✓ shop_\w+ +(1 of 1 healthy on n1|completed) +0.0 s\n){3}shop is deployed \(0.0 s\)\n$/,
  );
  expect((await deploy(project)).cli.stdout).toBe("shop: nothing to change\n");
  expect((await deploy(project, "--dry-run")).cli.stdout).toContain("= service shop_db");
});

test.each([
  [
    `ports: ["8080:80", "127.0.0.1:53:53/udp"], x-davit: { ${ROUTE} }`,
    ": http://shop.test, 127.0.0.1:53/udp, port 8080",
  ],
  [
    "x-davit: { ingress: [{ host: shop.test, path: /api, port: 80 }] }",
    ": https://shop.test/api (no certificate yet: see davit certificate ls)",
  ],
  [`deploy: { replicas: 0 }, x-davit: { ${ROUTE} }`, ""],
])("a deployment ends with the addresses that answer, also if nothing changes (%s)", async (keys, addresses) => {
  const project = await localProject(`web: { image: web:v1, ${keys} }`);
  expect((await deploy(project)).lastLine).toBe(`shop is deployed (0.0 s)${addresses}`);
  expect((await deploy(project, "web")).lastLine).toBe(`shop_web is deployed (0.0 s)${addresses}`);
});

test("a canary that waits, --detach and Ctrl-C do not claim that the stack is deployed", async () => {
  const web = `web: { image: "web:\${TAG:-v1}", deploy: { replicas: 2 }, x-davit: { update: { strategy: canary } } }`;
  const project = await localProject(web);
  const cli = project.harness();
  const interrupted = cli.run("deploy");
  await until(() => cli.hasProgress);
  cli.interrupt();
  expect(await interrupted).toBe(130);
  expect(cli.screen + (await deploy(project, "--detach")).cli.screen).not.toContain("is deployed");
  project.write(".env", "TAG=v2");
  expect((await deploy(project, "--yes")).lastLine).toBe("shop waits for the promotion of shop_web (0.0 s)");
});

test("on a terminal, a completed migration does not count as a missing task, and piped tables keep their numbers", async () => {
  const project = await localProject("", { "compose.yaml": NOTES });
  await deploy(project);
  const list = async (isTerminal: boolean) =>
    (await project.davit("stack ls", { isTerminal })).said + (await project.davit("service ls", { isTerminal })).said;
  expect(await list(true)).toMatch(/ 2\/2 .*shop_migrate +replicated +completed /s);
  expect(await list(false)).toMatch(/ 2\/3 .*shop_migrate +replicated +0\/1 /s);
});

test.each([true, false])(
  "a deployment names a missing volume at once, and waits for it until its --timeout (external: %s)",
  async (external) => {
    const file = `{ name: shop, services: { db: { image: db, volumes: [data:/d] } }, volumes: { data: { external: ${external} } } }`;
    const { harness, backend } = await localProject("", { "compose.yaml": file });
    const cli = harness({ isTerminal: true });
    const done = cli.run("deploy", "--timeout", "1m");
    await until(() => cli.hasProgress);
    backend.model.planUntilIdle();
    for (const attempt of [1, 2, 3, 4]) {
      cli.stderr = "";
      for (const { id } of backend.model.state.task.values())
        backend.model.status(id, { state: "rejected", failureCause: "volume", reason: "no volume", attempt });
      await until(() => cli.stderr.includes("no volume"));
    }
    cli.elapse(60_000);
    expect(await done).toBe(5);
  },
);
