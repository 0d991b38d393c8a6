// Tests that the owner's nginx keeps port 80 until the owner hands it over. Each test builds on the previous one.

import { afterAll, beforeAll, expect, test } from "vitest";
import { buildLayers, layerPath } from "../apps/layers.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { type CommandResult, runOrThrow } from "../harness/run-command.ts";

const NGINX_CONFIG = "pid /run/nginx.pid; daemon off; events {} http { server { listen 80; return 200 owner; } }";
/** nginx starts so late that davit would win every race at boot. */
const NGINX_UNIT = `[Unit]
After=network-online.target
[Service]
ExecStartPre=/bin/sleep 12
ExecStart=/usr/sbin/nginx -c /etc/nginx.conf
[Install]
WantedBy=multi-user.target`;
const lab = testLab();
let laptop: Laptop;

beforeAll(async () => {
  await buildLayers(["nginx"]);
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  await lab.copy(layerPath("nginx"), "n1", "/root/nginx.tar");
  await lab.on("n1", "tar -C / -xf /root/nginx.tar ./usr/sbin/nginx && mkdir -p /var/lib/nginx /var/log/nginx");
  await lab.on(
    "n1",
    `echo '${NGINX_CONFIG}' >/etc/nginx.conf; echo '${NGINX_UNIT}' >/etc/systemd/system/nginx.service`,
  );
  await lab.on("n1", "systemctl enable --now nginx");
  laptop = await openLaptop(lab);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

function deploy(): Promise<CommandResult> {
  const web = {
    image: `${lab.registry}/web:v1`,
    "x-davit": { ingress: [{ host: "one.test", port: 8080, tls: "off" }] },
  };
  return laptop.davit(["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services: { web } }) });
}

async function untilPortAnswers(text: string): Promise<void> {
  const curl = ["curl", "-s", "--noproxy", "*", "-H", "Host: one.test", `http://${lab.ip("n1")}`] as const;
  await waitUntil(`port 80 answers ${text}`, 40_000, async () =>
    (await runOrThrow(curl).catch(() => "")).includes(text),
  );
}

async function untilStatusSays(text: string): Promise<string> {
  let status = "";
  await waitUntil(`the status says ${text}`, 60_000, async () =>
    (status = (await laptop.davit(["status"])).stdout).includes(text),
  );
  return status;
}

test("init names the program, and a deployment that no node serves fails", async () => {
  const { stderr } = await laptop.davit(["init", `root@${lab.ip("n1")}`, "--yes", "--accept-host-key"]);
  expect(await deploy()).toMatchObject({ exitCode: 6 });
  expect(stderr).toMatch(/preflight: .*nginx has port 80/);
});

test("nginx keeps its port through a stop of 12 s, and through reboots", async () => {
  await lab.on("n1", "systemctl restart nginx");
  await untilPortAnswers("owner");
  for (let count = 0; count < 2; count++) {
    await lab.reboot("n1");
    await untilPortAnswers("owner");
  }
  expect(await untilStatusSays("port 80 is taken by nginx")).toContain("does not serve HTTP routes");
});

test("the remedy in the status hands the port to davit", async () => {
  await lab.on("n1", "systemctl stop nginx");
  expect(await untilStatusSays("kept free for nginx, which had it, so")).toContain(
    "davit node label n1 davit.ingress=on",
  );
  await laptop.must(["node", "label", "n1", "davit.ingress=on"]);
  expect(await deploy()).toMatchObject({ exitCode: 0 });
  await untilPortAnswers("v1");
});

test("a node that is taken out of the ingress gives the port back, and has no problem", async () => {
  await laptop.must(["node", "label", "n1", "davit.ingress=off"]);
  await lab.on("n1", "systemctl start nginx");
  await untilPortAnswers("owner");
  await untilStatusSays("no problems");
  expect(await deploy()).toMatchObject({ exitCode: 6 });
});

test.each([
  ["disabled", "systemctl disable --now nginx"],
  ["removed", "systemctl stop nginx && rm /etc/systemd/system/nginx.service && systemctl daemon-reload"],
])("without a label, davit takes the port once the unit of nginx is %s", async (_, command) => {
  await laptop.must(["node", "label", "n1", "davit.ingress=off"]);
  await lab.on("n1", "systemctl enable --now nginx");
  await untilPortAnswers("owner");
  await laptop.must(["node", "label", "n1", "davit.ingress-"]);
  await untilStatusSays("port 80 is taken by nginx");
  await lab.on("n1", command);
  await untilPortAnswers("v1");
  expect(await deploy()).toMatchObject({ exitCode: 0 });
});
