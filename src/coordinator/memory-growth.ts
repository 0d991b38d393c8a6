// Limits how far the coordinator's memory grows, through garbage and through compiled code. Bun reads these settings only
// from the environment at start-up. They are not in the systemd unit, which outlives upgrades, because Bun refuses to
// start with a setting that its version does not know.

import process from "node:process";

const SETTINGS = {
  // On a host with 16 GiB or more, Bun lets the heap grow to three times the live data, so most of a busy coordinator's
  // memory would be garbage. Both mean 1.6 times: the first on such hosts, the second on smaller ones.
  BUN_JSC_heapGrowthMaxIncrease: "0.6",
  BUN_JSC_smallHeapGrowthFactor: "1.6",
  // A function is compiled after about 300 calls instead of 30. Otherwise code that runs only at the start takes 5 MiB.
  BUN_JSC_thresholdForJITAfterWarmUp: "5000",
  BUN_JSC_thresholdForJITSoon: "1000",
};

/**
 * Starts this program again with the settings, in the same process. So call it before anything else. Values that the
 * user has set are kept.
 */
export function limitMemoryGrowth(): void {
  const names = Object.keys(SETTINGS);
  if (names.some((name) => process.env[name] === undefined)) {
    const isCompiled = import.meta.url.startsWith("file:///$bunfs/");
    const args = isCompiled ? process.argv.slice(2) : [...process.execArgv, ...process.argv.slice(1)];
    process.execve?.(process.execPath, [process.argv0, ...args], { ...SETTINGS, ...process.env });
  }
  // Programs that this one starts may use another version of Bun.
  for (const name of names) delete process.env[name];
}
