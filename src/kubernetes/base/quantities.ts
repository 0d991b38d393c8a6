// Formats Kubernetes quantities: CPUs in cores or millicores, and bytes in the largest unit that divides them evenly.
// Pure.

const UNITS = ["", "Ki", "Mi", "Gi", "Ti"] as const;
const UNIT_FACTOR = 1_024;

/** Returns a value such as "500m" or "2". The minimum is "1m". */
export function cpuQuantity(cores: number): string {
  const millicores = Math.max(1, Math.ceil(cores * 1_000 - 1e-6));
  return millicores % 1_000 === 0 ? String(millicores / 1_000) : `${millicores}m`;
}

/** Returns a value such as "256Mi" or "1000". */
export function byteQuantity(bytes: number): string {
  let amount = Math.ceil(bytes);
  let unit = 0;
  while (amount > 0 && amount % UNIT_FACTOR === 0 && unit < UNITS.length - 1) {
    amount /= UNIT_FACTOR;
    unit += 1;
  }
  return `${amount}${UNITS[unit] ?? ""}`;
}
