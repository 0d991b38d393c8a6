// Calculates the greatest common divisor, to reduce load-balancing weights. Only their ratio matters: 100 and 100 equal
// 1 and 1. Pure.

/** Returns the greatest common divisor of all weights, or 1 if there are none. */
export function commonDivisor(weights: readonly number[]): number {
  return weights.reduce(greatestDivisor, 0) || 1;
}

function greatestDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestDivisor(b, a % b);
}
