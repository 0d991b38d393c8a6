// Tests what davit says about a deployment that does not work.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

function routeOf(path = "/"): object {
  return { host: "site.test", path, port: 8080, tls: "off" };
}

async function statusAt(node: string, path = "/"): Promise<number> {
  const answer = await fetch(`http://${lab.ip(node)}${path}`, { headers: { host: "site.test" }, keepalive: false });
  await answer.text();
  return answer.status;
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

test("after an automatic rollback, the deployment shows the start of the error once, and its hints work", async () => {
  const stack = new LabStack(cluster, "shop");
  const deploy = { update_config: { order: "start-first", failure_action: "rollback" } };
  const web = { image: stack.image("v1"), ports: ["8094:8080"], deploy };
  expect(await stack.deploy({ web, api: { image: web.image } }, ["--wait-monitor"])).toMatchObject({ exitCode: 0 });
  const command = ["sh", "-c", "echo Error: no database; for i in $$(seq 90); do echo '  at frame'; done; exit 1"];
  const { exitCode, stderr } = await stack.deploy({ web: { ...web, command }, api: { image: stack.image("v2") } });
  expect([exitCode, stderr.match(/Error: no database/g)?.length], stderr).toEqual([6, 1]);
  expect(stderr).toContain("shop_api stays on the new version");
  const [, logs = "", rollback = ""] = /hint: see davit (.*?) and .*, or run davit (.*)/.exec(stderr) ?? [];
  expect(await cluster.coordinator.must(logs.split(" "))).toContain("Error: no database");
  expect(await cluster.coordinator.must(rollback.split(" "))).toContain("shop_api");
  const hanging = {
    command: ["sh", "-c", "echo still connecting; sleep 600"],
    stop_grace_period: "1s",
    "x-davit": { update: { progress_deadline: "20s" } },
  };
  expect(await stack.deploy({ web: { ...web, ...hanging } })).toMatchObject({
    exitCode: 6,
    stderr: expect.stringMatching(/last output.*\n +still connecting/),
  });
  await stack.remove();
});

test("a deployment fails while no node can serve its route, and waits for a node that is slow", async () => {
  const stack = new LabStack(cluster, "site");
  const web = { image: stack.image("v1"), "x-davit": { ingress: [routeOf()] } };
  for (const node of cluster.nodes) await lab.on(node, `docker run -d --name other -p 80:8080 ${web.image}`);
  expect(await stack.deploy({ web })).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("no node serves") });
  expect(await cluster.coordinator.must(["status"])).toContain("port 80 is taken");
  await cluster.coordinator.must(["service", "scale", "site_web=1"]);
  for (const node of cluster.nodes) await cluster.coordinator.must(["node", "label", node, "davit.ingress=on"]);
  await lab.on("n1", "docker rm -f other");
  expect(await stack.deploy({ web })).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("n2 does not") });
  expect(await statusAt("n1")).toBe(200);
  await stack.remove();
  await lab.on("n2", "docker rm -f other");
  await waitUntil(
    "n2 has recovered",
    60_000,
    async () => !(await cluster.coordinator.must(["status"])).includes("HTTP"),
  );
  const folder = "/run/systemd/system/davit-ingress.service.d";
  await lab.on("n2", `mkdir -p ${folder}; printf '[Service]\\nExecStartPre=/bin/sleep 22\\n' >${folder}/slow.conf`);
  expect(await stack.deploy({ web })).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("n2 to apply") });
  expect(await statusAt("n2")).toBe(200);
});

test("a version that answers 500 causes a notification, whose remedy brings the site back", async () => {
  const { coordinator } = cluster;
  let messages = "";
  const receiver = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: async (request) => new Response((messages += await request.text())),
  });
  onTestFinished(() => receiver.stop(true));
  await coordinator.must(["notify", "add", "webhook", receiver.url.href]);
  const stack = new LabStack(cluster, "site");
  // Without `settle`, the update would request the route, and fail.
  const settings = { settle: "2s", ingress: [routeOf(), routeOf("/api")] };
  for (const tag of ["v1", "sick"]) await stack.mustDeploy({ web: { image: stack.image(tag), "x-davit": settings } });
  await waitUntil("the notification arrives", 240_000, async () => {
    expect([await statusAt("n2"), await statusAt("n2", "/api")]).toEqual([500, 404]);
    return messages.includes("answers with errors at site.test/");
  });
  expect(messages).not.toContain("and 1 more");
  const [, remedy = ""] = /undo the update with `davit ([\w ]+)/.exec(messages) ?? [];
  await coordinator.must(remedy.split(" "));
  expect(await statusAt("n2")).toBe(200);
  expect(await coordinator.must(["status"])).not.toContain("answers with errors");
});
