import { setTimeout as delay } from 'node:timers/promises'
import { MeshError } from '../../../src/index.ts'

/** ms between two attempts, and after which nobody is asked again. */
const PAUSE = 100
const PATIENCE = 60_000

/** What a host that is overloaded refuses, or one that is killed leaves unanswered, can be had later. */
export async function withRetries<T>(ask: () => Promise<T>): Promise<T> {
  const until = performance.now() + PATIENCE
  while (true) {
    try {
      return await ask()
    } catch (error) {
      if (!(error instanceof MeshError && error.retryable) || performance.now() > until) throw error
    }
    await delay(PAUSE)
  }
}
