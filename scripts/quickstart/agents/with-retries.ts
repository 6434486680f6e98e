import { setTimeout as delay } from 'node:timers/promises'
import { MeshError } from '../../../src/index.ts'

const RETRY_DELAY_MS = 100
const TIMEOUT_MS = 60_000

/** Retries a call after retryable errors, such as an overloaded or killed host. */
export async function withRetries<T>(ask: () => Promise<T>): Promise<T> {
  const until = performance.now() + TIMEOUT_MS
  while (true) {
    try {
      return await ask()
    } catch (error) {
      if (!(error instanceof MeshError && error.retryable) || performance.now() > until) throw error
    }
    await delay(RETRY_DELAY_MS)
  }
}
