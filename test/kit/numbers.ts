/** Consecutive integers starting at `from`. */
export function numbers(count: number, from = 0): number[] {
  return Array.from({ length: count }, (_, i) => from + i)
}
