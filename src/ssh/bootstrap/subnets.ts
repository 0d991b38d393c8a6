// Checks IPv4 CIDR networks for overlap, to detect conflicts with the cluster's address pool. Has no side effects.

type Range = { readonly from: number; readonly to: number };

/**
 * Returns whether two networks overlap. An invalid network overlaps nothing, and an address without a prefix length
 * counts as /32.
 */
export function overlaps(left: string, right: string): boolean {
  const a = parseCidr(left);
  const b = parseCidr(right);
  return a !== undefined && b !== undefined && a.from <= b.to && b.from <= a.to;
}

function parseCidr(cidr: string): Range | undefined {
  const match = /^(\d+)\.(\d+)\.(\d+)\.(\d+)(?:\/(\d+))?$/.exec(cidr);
  if (match === null) return undefined;
  const [, ...parts] = match;
  const bytes = parts.slice(0, 4).map(Number);
  const prefixLength = Number(parts[4] ?? 32);
  if (bytes.some((byte) => byte > 255) || prefixLength > 32) return undefined;
  const address = bytes.reduce((sum, byte) => sum * 256 + byte, 0);
  const size = 2 ** (32 - prefixLength);
  const from = address - (address % size);
  return { from, to: from + size - 1 };
}
