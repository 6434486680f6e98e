import type { Transport } from './scenario.ts'

/** ms between two probes: of a path that is new, and of one that is known. Guesses: known within two seconds, then hardly any traffic. */
const FIRST = 250
const LATER = 1_000
/** Probes at the first pace. */
const EARLY = 8
/** ms without an answer after which a path has failed. A guess: TCP has sent a lost packet again three times by then. */
const LOST = 3_000

interface Path {
  sent: number
  /** Monotonic ms. */
  at: number
  waiting: boolean
}

/** When each path to a peer is measured: one probe at a time, so that no answer is taken for another's. */
export class ProbeScheduler {
  readonly #paths = new Map<Transport, Path>()

  /** Whether to send one now, or whether the last is lost. */
  due(transport: Transport, now: number): 'send' | 'lost' | undefined {
    const path = this.#paths.get(transport)
    if (path === undefined) return 'send'
    if (path.waiting) return now - path.at > LOST ? 'lost' : undefined
    return now - path.at >= (path.sent < EARLY ? FIRST : LATER) ? 'send' : undefined
  }

  sent(transport: Transport, now: number): void {
    const sent = this.#paths.get(transport)?.sent ?? 0
    this.#paths.set(transport, { sent: sent + 1, at: now, waiting: true })
  }

  /** It was answered, or is not waited for any more. */
  over(transport: Transport): void {
    const path = this.#paths.get(transport)
    if (path !== undefined) path.waiting = false
  }
}
