// Runs the benchmarks on lab hosts, each with its baseline in the same run. Prints each one's table when it ends, and
// exits with 1 if a target is missed. Usage: npm run bench [-- [--runs N] NAME…], with the names in benchmarks.ts. It
// builds davit, unless DAVIT_BINARY names a binary. The results of a build without uncommitted changes are stored in
// bench/results.

import { join } from "node:path";
import { parseArgs } from "node:util";
import { cleanLab } from "#test/lab/harness/cluster.ts";
import { BENCH_PLACE, Lab, placeFrom } from "#test/lab/harness/lab.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { BENCHMARKS } from "./benchmarks.ts";
import { renderTable, type Row } from "./harness/statistics.ts";
import { measuredCommit, writeResult } from "./results.ts";

const ROOT = join(import.meta.dirname, "..");
const DEFAULT_RUNS = 3;
/** A busy machine needs minutes for a build. */
const BUILD_TIMEOUT_MS = 600_000;

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({ options: { runs: { type: "string" } }, allowPositionals: true });
  const runs = Math.max(1, Number(values.runs ?? DEFAULT_RUNS));
  const wanted = positionals.length === 0 ? Object.keys(BENCHMARKS) : positionals;
  const unknown = wanted.filter((name) => BENCHMARKS[name] === undefined);
  if (unknown.length > 0) {
    console.error(`bench: no part ${unknown.join(", ")}; there are ${Object.keys(BENCHMARKS).join(", ")}`);
    return 2;
  }
  const build = [process.execPath, join(ROOT, "scripts", "build.ts"), "--target", "linux-x64"] as const;
  const isOwnBuild = process.env["DAVIT_BINARY"] === undefined;
  const commit = isOwnBuild ? measuredCommit() : undefined;
  if (isOwnBuild) await runOrThrow(build, { cwd: ROOT, timeoutMs: BUILD_TIMEOUT_MS });
  const lab = new Lab(placeFrom(process.env, BENCH_PLACE));
  await lab.prepare();
  process.on("SIGINT", () => void cleanLab(lab).finally(() => process.exit(130)));
  const rows: Row[] = [];
  const broken: string[] = [];
  for (const name of wanted) {
    console.log(`bench: ${name}, ${runs} runs …`);
    try {
      const measured = (await BENCHMARKS[name]?.(lab, runs)) ?? [];
      rows.push(...measured);
      console.log(`\n${renderTable(measured)}\n`);
      if (commit !== undefined) writeResult(name, { commit, runs, rows: measured });
    } catch (error) {
      broken.push(name);
      console.error(`bench: ${name}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  console.log(`bench: ${rows.filter(({ holds }) => holds).length} of ${rows.length} rows meet their targets`);
  console.log(
    commit === undefined
      ? "bench: the results are not stored, because the binary is not that of a commit"
      : "bench: stored in bench/results. To update the manual: npx bun --bun run vitest run test/manual -u",
  );
  if (broken.length > 0) console.error(`bench: not measured: ${broken.join(", ")}`);
  return broken.length === 0 && rows.length > 0 && rows.every(({ holds }) => holds) ? 0 : 1;
}

process.exitCode = await main();
