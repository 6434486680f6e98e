/** Decides when a hosted server that fails its probes is lost. */

const MAX_FAILED_PROBES = 3
/** A call can also wait for a deadlocked server. This is the default `maxDuration` of a handler. */
const MAX_BUSY_MS = 1_800_000

interface Silence {
  readonly since: number
  /** The calls in flight when the first unanswered probe was sent. `delaysCalls` keeps later calls behind it. */
  readonly suspects: readonly object[]
  failures: number
}

/**
 * Failure detector for one connection. A single-threaded server answers no probe while it runs a call, so timeouts
 * prove nothing for as long as a caller waits for a call that may be running. Any answer ends the silence.
 */
export class Liveness {
  /** The calls for which a caller waits. */
  readonly calls: Set<object> = new Set()
  #silence: Silence | undefined

  /** Whether a probe has failed since the server's last answer. */
  get isSilent(): boolean {
    return (this.#silence?.failures ?? 0) > 0
  }

  /**
   * Whether a new call must wait for the probe in flight. The call could otherwise block the server before the probe
   * is answered, and the server would count as hung.
   */
  get delaysCalls(): boolean {
    return this.#silence?.failures === 0
  }

  onProbeSent(now: number): void {
    this.#silence ??= { since: now, suspects: [...this.calls], failures: 0 }
  }

  onAnswer(): void {
    this.#silence = undefined
  }

  /** Returns whether the server is lost. */
  onProbeFailed(now: number, timedOut: boolean): boolean {
    const silence = this.#silence
    if (silence === undefined || ++silence.failures < MAX_FAILED_PROBES) return false
    return !timedOut || now - silence.since > MAX_BUSY_MS || !silence.suspects.some((call) => this.calls.has(call))
  }
}
