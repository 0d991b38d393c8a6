// Formats an amount of bytes for people, in the same way in the command line, the dashboard and the agent. Pure.

/** Returns a text such as "512 B", "1.5 GiB" or "37 MiB". */
export function formatBytes(amount: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let value = amount;
  let unit = 0;
  while (value >= 1_024 && unit < units.length - 1) {
    value /= 1_024;
    unit += 1;
  }
  return `${value >= 10 || unit === 0 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}
