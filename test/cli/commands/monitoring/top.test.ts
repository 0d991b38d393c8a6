// Tests how resource usage is reported: by davit top, with and without a terminal, and in the Prometheus metrics.

import { expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { deploy, serve, type Serving, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { renderScreen } from "../../screen.ts";

async function shop(): Promise<Serving> {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  backend.model.lose(backend.model.node("n2"));
  const ingress = [{ host: "shop.test", path: "/", port: 8080, tls: "off" as const }];
  const web = { ...serviceOf("shop", "web", { replicas: 2 }), ingress };
  await deploy(client, stackOf("shop", [web, serviceOf("shop", "db", { replicas: 1 })]));
  backend.run(10_000);
  return serving;
}

async function runTop({ client }: Serving, ...argv: string[]): Promise<Harness> {
  const cli = new Harness({ client });
  expect(await cli.run("top", ...argv)).toBe(0);
  return cli;
}

test("without a terminal, `davit top` prints once, lists the busiest service first, and warns about nodes that sent no data", async () => {
  const serving = await shop();
  const { stdout, stderr } = await runTop(serving);
  expect(stdout).toMatchInlineSnapshot(`
    "NODE  CPU        MEMORY              IN        OUT
    n1    0.50 of 4  320 MiB of 7.5 GiB  10 KiB/s  40 KiB/s

    SERVICE   CPU   MEMORY  IN         OUT        REQ/S  5XX/S
    shop_web  0.10  64 MiB  2.0 KiB/s  8.0 KiB/s  10.0   0.1
    shop_db   0.05  32 MiB  1.0 KiB/s  4.0 KiB/s  -      -
    "
  `);
  expect(stderr).toBe("warning: n2 is not included: it is lost\n");
  expect((await runTop(serving, "--sort", "name", "--tasks")).stdout).toMatch(/shop_db .*shop_web .*shop_db\.1 /s);
});

test("davit top for one service shows only that service's tasks, as a table or as JSON", async () => {
  const serving = await shop();
  expect((await runTop(serving, "shop_web")).stdout.match(/^shop\S+/gm)).toEqual([
    "shop_web",
    "shop_web.1",
    "shop_web.2",
  ]);
  expect(JSON.parse((await runTop(serving, "--json")).stdout)).toEqual(await serving.client("GET /v1/usage"));
  expect(JSON.parse((await runTop(serving, "shop_db", "--json")).stdout)).toMatchObject({
    tasks: [{ name: "shop_db.1" }],
  });
  expect(await new Harness({ client: serving.client }).run("top", "nobody")).toBe(EXIT.notFound);
});

test("on a terminal, davit top redraws its tables in place until Ctrl-C", async () => {
  const { client, backend } = await shop();
  const cli = new Harness({ client, isTerminal: true });
  const ended = cli.run("top");
  await until(() => cli.canInterrupt);
  await client("POST /v1/services/{ref}/scale", { ref: "shop_db", body: { replicas: 3 } });
  backend.run(20_000);
  cli.elapse(2_000);
  await until(() => cli.screen.includes("0.15"));
  cli.interrupt();
  expect(await ended).toBe(0);
  expect(renderScreen(cli.screen).match(/^shop\S+ +\S+/gm)).toEqual(["shop_db   0.15", "shop_web  0.10"]);
});

test("davit top in a cluster without nodes explains how to add one", async () => {
  expect((await runTop(await serve())).stdout).toContain("davit node add");
});

test("the metrics contain the resource usage of nodes and tasks, and mark nodes that could not be scraped", async () => {
  const { socketPath } = await shop();
  const text = await (await fetch("http://davit/v1/metrics", { unix: socketPath })).text();
  expect(text).toContain('davit_usage_scraped{node="n1"} 1\ndavit_usage_scraped{node="n2"} 0\n');
  expect(text).toContain('davit_node_cpu_seconds_total{node="n1"} 505\n');
  expect(text).toMatch(/^davit_task_memory_bytes\{service="shop_db",node="n1",task="shop_db.1",id="\w+"\} 33554432$/m);
});
