// Opens the dashboard of a sample cluster ("shop") in a browser. The cluster has most kinds of resources. The command,
// the API and the planner are real; the nodes are simulated.

import { Duplex } from "node:stream";
import type { Browser, Locator } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import type { Role } from "#core/model/records.ts";
import { encodeExecFrame, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import { deployUpload } from "#dashboard/deploy.ts";
import { createUploadLoader } from "#dashboard/upload-loader.ts";
import { ownCertificate } from "#test/api/populate-cluster.ts";
import { serve, type Serving } from "#test/api/serving.ts";
import { runDashboard, type RunningDashboard } from "#test/dashboard/serving.ts";
import { expectText, startChromium, visit, type Visit } from "./chromium.ts";

const COMPOSE = `
services:
  web:
    image: web:v1
    environment: { PASSWORD: hunter2 }
    deploy: { replicas: 4 }
    x-davit: { ingress: [{ host: shop.example.com, port: 80, tls: "off" }] }
  api:
    image: api:3.1
    deploy: { replicas: 6 }
    x-davit: { update: { strategy: canary, canaries: 2 } }
  db: { image: "postgres:17", volumes: ["data:/data"] }
  cache: { image: "redis:7" }
  mail: { image: "mailer:1.O" }
  search: { image: "search:2.4", deploy: { replicas: 2 } }
  metrics: { image: "exporter:1.9", deploy: { mode: global } }
  worker: { image: "worker:3.1", deploy: { replicas: 3 } }
  report: { image: "report:1", x-davit: { schedule: "0 0 29 2 *" } }
volumes: { data: {} }
`;

export type Shop = Serving & RunningDashboard & Visit & { readonly main: Locator; readonly browser: Browser };

/**
 * Starts a browser for the tests of one file. The returned function creates a new sample cluster and opens its
 * dashboard, as the owner or with a token over TCP.
 */
export function createShopOpener(): (role?: Role) => Promise<Shop> {
  let browser: Browser;
  beforeAll(async () => void (browser = await startChromium()));
  afterAll(() => browser.close());
  return async (role) => {
    const serving = await serve();
    await populateShop(serving);
    const running = await runDashboard({ client: role === undefined ? serving.client : await serving.clientOf(role) });
    const { page, faults } = await visit(browser, running.link());
    onTestFinished(async () => {
      await page.context().close();
      expect(faults).toEqual([]);
    });
    const main = page.getByRole("main");
    await expectText(main, "Memory");
    return { ...serving, ...running, page, faults, main, browser };
  };
}

async function populateShop({ backend, client }: Serving): Promise<void> {
  const { model } = backend;
  model.nowMs = Date.now();
  for (const name of ["n1", "n2", "n3", "n4"]) model.node(name);
  model.missing.add("mailer:1.O");
  await client("PUT /v1/certificates/{name}", { name: "mine", body: ownCertificate() });
  await deployUpload(
    { client, loadUpload: createUploadLoader() },
    {
      name: "shop",
      compose: COMPOSE,
      variables: "",
      files: [],
      confirmed: { index: undefined },
    },
  );
  backend.run(30_000);
  await backend.recordUsage(15);
  await client("POST /v1/services/{ref}/update", { ref: "shop_api", body: { image: "api:3.2" } });
  backend.run(10_000);
  const texts = ["listening on :80", "GET /cart \u001b[32m200\u001b[0m 12 ms"];
  backend.logsOf = () => ({
    lines: texts.map((text, at) => ({ stream: "stdout", at: new Date(at * 1_000).toISOString(), text })),
  });
  backend.execOf = () => {
    const shell = new Duplex({ read: () => undefined, write: (_keys, _encoding, done) => done() });
    shell.push(encodeExecFrame(EXEC_FRAME.stdout, Buffer.from("\u001b[38;2;90;200;120m/app\u001b[0m # ")));
    return shell;
  };
}
