// Limits how far the heap grows between two garbage collections. On a host with 16 GiB or more, Bun lets it grow to
// three times the live data, so most of a busy coordinator's memory would be garbage. Bun reads these settings only from
// the environment at start-up. They are not in the systemd unit, which outlives upgrades, because Bun refuses to start
// with a setting that its version does not know.

import process from "node:process";

/** Both mean 1.6 times the live data: the first on hosts with 16 GiB or more, the second on smaller ones. */
const SETTINGS = { BUN_JSC_heapGrowthMaxIncrease: "0.6", BUN_JSC_smallHeapGrowthFactor: "1.6" };

/**
 * Starts this program again with the settings, in the same process. So call it before anything else. Values that the
 * user has set are kept.
 */
export function limitHeapGrowth(): void {
  const names = Object.keys(SETTINGS);
  if (names.some((name) => process.env[name] === undefined)) {
    const isCompiled = import.meta.url.startsWith("file:///$bunfs/");
    const args = isCompiled ? process.argv.slice(2) : [...process.execArgv, ...process.argv.slice(1)];
    process.execve?.(process.execPath, [process.argv0, ...args], { ...SETTINGS, ...process.env });
  }
  // Programs that this one starts may use another version of Bun.
  for (const name of names) delete process.env[name];
}
