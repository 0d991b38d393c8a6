// Measures how fast an autoscaled function follows an eightfold step of load, and counts the requests that are lost
// while it grows and shrinks. It runs once, because shrinking takes six minutes. It also measures the first answer of a
// function that sleeps lightly, against an answer of the same function when it is awake.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ServiceView } from "#contract/services/services.ts";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { untilFrozen } from "#test/lab/harness/frozen.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const TARGET_RATE = 5;
const STEP_FACTOR = 8;
const MAX_GROWTH_MS = 20_000;
const MAX_WAKE_MS = 50;
const BASE_LOAD_MS = 15_000;
const TIMEOUT_MS = 60_000;
const SHRINK_TIMEOUT_MS = 480_000;
const SOURCE = "const id = crypto.randomUUID();\nexport default { fetch: () => new Response(id) };\n";
const PORT = 8_083;

async function deployFunction({ coordinator }: Cluster, name: string, flags: readonly string[]): Promise<void> {
  const cwd = mkdtempSync(join(tmpdir(), "davit-bench-"));
  try {
    writeFileSync(join(cwd, `${name}.ts`), SOURCE);
    await coordinator.must(["function", "deploy", `${name}.ts`, "--name", name, ...flags], { cwd });
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

/** Sends requests at a fixed rate, whether or not the earlier ones are answered. None is retried. */
class OpenLoad {
  rate = TARGET_RATE;
  sent = 0;
  readonly failures: string[] = [];
  /** The tasks that have answered. */
  readonly tasks = new Set<string>();
  #isStopped = false;

  async run(request: (index: number) => Promise<string>): Promise<void> {
    const pending = new Set<Promise<unknown>>();
    for (let dueMs = performance.now(); !this.#isStopped; dueMs += 1_000 / this.rate) {
      await Bun.sleep(Math.max(0, dueMs - performance.now()));
      const answer: Promise<unknown> = request(this.sent++)
        .then(
          (task) => this.tasks.add(task),
          (error: unknown) => this.failures.push(String(error)),
        )
        .finally(() => pending.delete(answer));
      pending.add(answer);
    }
    await Promise.all(pending);
  }

  stop(): void {
    this.#isStopped = true;
  }
}

async function call(url: string, options: BunFetchRequestInit = {}): Promise<string> {
  const answer = await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`${url}: ${answer.status}`);
  return text;
}

export async function measureScaling(cluster: Cluster): Promise<readonly Row[]> {
  const { lab, coordinator, nodes } = cluster;
  const host = "step.test";
  await deployFunction(cluster, "step", ["--host", host, "--max", "10", "--target-requests", String(TARGET_RATE)]);
  const request = (index: number): Promise<string> =>
    call(`https://${lab.ip(nodes[index % nodes.length] ?? "")}/`, { headers: { host }, tls: { ca, serverName: host } });
  let ca = "";
  await waitUntil("all nodes serve the function", TIMEOUT_MS, async () => {
    ca = (await coordinator.cli(["certificate", "authority"])).stdout;
    return await Promise.all(nodes.map((_node, index) => request(index))).then(
      () => true,
      () => false,
    );
  });
  const load = new OpenLoad();
  const running = load.run(request);
  try {
    await Bun.sleep(BASE_LOAD_MS);
    load.rate = STEP_FACTOR * TARGET_RATE;
    const growthMs = await waitUntil("enough tasks have answered", TIMEOUT_MS, () => load.tasks.size >= STEP_FACTOR);
    // At exactly the target, noise makes every other measurement ask for a second task.
    load.rate = TARGET_RATE - 1;
    await waitUntil("one task is left", SHRINK_TIMEOUT_MS, async () => {
      await Bun.sleep(5_000);
      return (await coordinator.get<ServiceView>("/v1/services/fn-step_step")).desired === 1;
    });
    await Bun.sleep(BASE_LOAD_MS);
    load.stop();
    await running;
    return scalingRows(growthMs, load);
  } finally {
    load.stop();
  }
}

function scalingRows(growthMs: number, { sent, failures }: OpenLoad): readonly Row[] {
  return [
    {
      what: `${STEP_FACTOR} tasks answer after an eightfold step of load`,
      davit: seconds(growthMs),
      floor: "10 s of load must be measured",
      target: `≤ ${seconds(MAX_GROWTH_MS)}`,
      holds: growthMs <= MAX_GROWTH_MS,
    },
    {
      what: "requests lost while a service grows and shrinks",
      davit: [`${failures.length} of ${sent}`, ...failures.slice(0, 1)].join(": "),
      floor: "",
      target: "0",
      holds: failures.length === 0,
    },
  ];
}

export async function measureLightWaking(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  await deployFunction(cluster, "doze", ["--publish", String(PORT), "--idle", "10s", "--sleep", "light"]);
  const [asleep, awake]: [number[], number[]] = [[], []];
  for (let run = 0; run < runs; run++) {
    await untilFrozen(cluster, "fn-doze_doze");
    const url = `http://${cluster.lab.ip(cluster.nodes[run % cluster.nodes.length] ?? "")}:${PORT}/`;
    for (const times of [asleep, awake]) {
      await Bun.sleep(1_000);
      const startMs = performance.now();
      await call(url, { keepalive: false });
      times.push(performance.now() - startMs);
    }
  }
  return [
    {
      what: "first answer of a function in light sleep",
      davit: `${median(asleep).toFixed(1)} ms (at most ${Math.max(...asleep).toFixed(1)} ms)`,
      floor: `${median(awake).toFixed(1)} ms when it is awake`,
      target: `≤ ${MAX_WAKE_MS} ms`,
      holds: median(asleep) <= MAX_WAKE_MS,
    },
  ];
}
