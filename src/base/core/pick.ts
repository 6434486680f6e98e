import type { Random } from './machine.ts'

/** Samples up to `count` items uniformly, without replacement. */
export function pick<T>(items: readonly T[], count: number, random: Random): T[] {
  const pool = [...items]
  const picked: T[] = []
  while (picked.length < count && pool.length > 0) {
    picked.push(pool.splice(Math.floor(random() * pool.length), 1)[0]!)
  }
  return picked
}
