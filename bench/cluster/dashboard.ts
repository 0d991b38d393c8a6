// Measures the browser's CPU time for the dashboard while all services restart at once, with 1,000 tasks and with 100.
// The API and the planner are real. The ten nodes are simulated, because a small machine cannot run that many
// containers.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { serveApi } from "#api/serve.ts";
import { createSigner } from "#auth/signer.ts";
import { createVerifier } from "#auth/verifier.ts";
import { createClient } from "#client/client.ts";
import { createSystemClock } from "#system/clock.ts";
import { expectText, navigate, startChromium, visit } from "#test/browser/chromium.ts";
import { Harness } from "#test/cli/harness.ts";
import { createTestBackend } from "#test/fakes/backend.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { waitUntil } from "#test/lab/harness/cluster.ts";
import { median, type Row } from "../harness/statistics.ts";

const REPLICAS = 20;
const CHANGES = 15;
/** The coordinator sends at most four changes a second. */
const BETWEEN_CHANGES_MS = 400;
const PAGES = { overview: "", "list of tasks": "tasks" };
const MAX_RATIO = 5;

export async function measureDashboard(): Promise<readonly Row[]> {
  const browser = await startChromium();
  const rows: Row[] = [];
  try {
    for (const [name, path] of Object.entries(PAGES)) {
      const [few, many] = [await measure(browser, path, 100), await measure(browser, path, 1_000)];
      rows.push({
        what: `dashboard, ${name}: drawing a change of 1,000 tasks`,
        davit: `${median(many).toFixed(1)} ms, at most ${Math.max(...many).toFixed(1)}`,
        floor: `${median(few).toFixed(1)} ms with 100`,
        target: `at most ${MAX_RATIO} times`,
        holds: median(many) <= MAX_RATIO * median(few),
      });
    }
    return rows;
  } finally {
    await browser.close();
  }
}

async function measure(browser: Browser, path: string, tasks: number): Promise<readonly number[]> {
  const folder = mkdtempSync(join(tmpdir(), "davit-bench-"));
  const socketPath = join(folder, "davit.sock");
  const backend = await createTestBackend();
  const api = serveApi({
    backend,
    socketPath,
    signer: createSigner(() => []),
    verifier: createVerifier(() => []),
    log: silentLog,
    clock: createSystemClock(),
  });
  const client = createClient({ kind: "socket", socketPath });
  const cli = new Harness({ client });
  try {
    for (let number = 1; number <= 10; number++) backend.model.node(`n${number}`);
    const services = Array.from({ length: tasks / REPLICAS }, (_, at) =>
      serviceOf("many", `s${at}`, { replicas: REPLICAS }),
    );
    await client("PUT /v1/stacks/{name}", { name: "many", body: stackOf("many", services) });
    backend.run(8_000);
    for (const { name } of services) await client("POST /v1/services/{ref}/restart", { ref: name });
    void cli.run("dashboard", "--no-open");
    await waitUntil("the dashboard listens", 30_000, () => cli.canInterrupt);
    const { page } = await visit(browser, cli.stdout.trim());
    await expectText(page.getByRole("main"), `${tasks} tasks`);
    await navigate(page, path);
    const times = await busyTimes(page, () => backend.run(1_500));
    await page.close();
    return times;
  } finally {
    cli.interrupt();
    await api.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Returns the CPU time of the tab's main thread for each change, in milliseconds: script, style, layout and paint. */
async function busyTimes(page: Page, change: () => void): Promise<readonly number[]> {
  const session = await page.context().newCDPSession(page);
  await session.send("Performance.enable", { timeDomain: "threadTicks" });
  const totals: number[] = [];
  while (totals.length <= CHANGES) {
    change();
    await Bun.sleep(BETWEEN_CHANGES_MS);
    const { metrics } = await session.send("Performance.getMetrics");
    totals.push((metrics.find(({ name }) => name === "TaskDuration")?.value ?? Number.NaN) * 1_000);
  }
  return totals.slice(1).map((total, at) => total - (totals[at] ?? 0));
}
