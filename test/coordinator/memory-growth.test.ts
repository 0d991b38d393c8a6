// Tests in real processes that a program starts again with the settings for the heap, and otherwise as it was started.

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const PROGRAM = `
import { readFileSync } from "node:fs";
import { limitMemoryGrowth } from ${JSON.stringify(join(import.meta.dirname, "../../src/coordinator/memory-growth.ts"))};
limitMemoryGrowth();
const isSetting = (text) => text.startsWith("BUN_JSC_");
console.log(JSON.stringify({
  pid: process.pid,
  args: [...process.execArgv, ...process.argv.slice(2)],
  input: readFileSync(0, "utf8"),
  other: process.env.OTHER,
  settings: readFileSync("/proc/self/environ", "utf8").split("\\0").filter(isSetting).sort(),
  inherited: Object.keys(process.env).filter(isSetting),
}));
`;

const JIT_SETTINGS = ["BUN_JSC_thresholdForJITAfterWarmUp=5000", "BUN_JSC_thresholdForJITSoon=1000"];

function run(env: Record<string, string>): { readonly pid: number; readonly seen: unknown } {
  const folder = mkdtempSync(join(tmpdir(), "davit-heap-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "program.ts"), PROGRAM);
  const args = ["--no-install", join(folder, "program.ts"), "up", "two words", ""];
  const { pid, stdout } = spawnSync(process.execPath, args, { env, input: "key", encoding: "utf8" });
  return { pid, seen: JSON.parse(stdout) };
}

test("a program that limits its heap keeps its process ID, arguments, input and environment", () => {
  const { pid, seen } = run({ OTHER: "kept" });
  expect(seen).toEqual({
    pid,
    args: ["--no-install", "up", "two words", ""],
    input: "key",
    other: "kept",
    settings: ["BUN_JSC_heapGrowthMaxIncrease=0.6", "BUN_JSC_smallHeapGrowthFactor=1.6", ...JIT_SETTINGS],
    inherited: [],
  });
});

test("a user's own setting for the growth of the heap is kept", () => {
  expect(run({ BUN_JSC_heapGrowthMaxIncrease: "2" }).seen).toMatchObject({
    settings: ["BUN_JSC_heapGrowthMaxIncrease=2", "BUN_JSC_smallHeapGrowthFactor=1.6", ...JIT_SETTINGS],
  });
});
