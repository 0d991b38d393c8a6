// Calculates the greatest common divisor, to reduce load-balancing weights. Only their ratio matters, so 100:100
// becomes 1:1. Pure.

/** Returns the greatest common divisor of all weights, or 1 if there are none. */
export function greatestCommonDivisor(weights: readonly number[]): number {
  return weights.reduce(gcd, 0) || 1;
}

function gcd(a: number, b: number): number {
  return b === 0 ? a : gcd(b, a % b);
}
