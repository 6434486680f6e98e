// The paced operations of which the workloads consist.
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import type { Sample } from './verdict.ts'

export interface Operation {
  name: string
  intervalMs: number
  run(round: number): Promise<unknown>
}

export const PAYLOAD = { text: 'x'.repeat(200), bytes: new Uint8Array(32) }
export const TIMEOUT_MS = 30_000
/** An accepted job or publication counts as lost after this time. */
export const FINISH_MS = 240_000
const LOGGED_FAILURES = 3

export function every(intervalMs: number, name: string, run: Operation['run']): Operation {
  return { name, intervalMs, run }
}

/** Runs an operation at its interval, one call at a time, so a slow machine lowers the rate and builds no backlog. */
export async function repeat({ name, intervalMs, run }: Operation, totals: Sample['operations']): Promise<never> {
  const counts = { succeeded: 0, failed: 0 }
  totals[name] = counts
  for (let round = 0; ; round++) {
    const next = sleep(intervalMs)
    try {
      await run(round)
      counts.succeeded++
    } catch (error) {
      // On a loaded machine nodes shed work, which only lowers the rate.
      const isShed = inspect(error).includes('ERR_OVERLOADED')
      if (!isShed && ++counts.failed <= LOGGED_FAILURES) console.error(`${name}: ${error}`)
    }
    await next
  }
}
