/** The 2025 session of a server behind a URL that speaks both revisions. */

import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { isTransient, statusOf } from '../http-errors.ts'
import type { Upstream } from '../upstream.ts'

const OPEN_TIMEOUT_MS = 10_000

/**
 * Lazily opened session. A tool that sends requests to its client during a call works only in a 2025 session, because
 * the 2026 revision has no channel for them. A server that keeps no 2025 sessions is asked only once.
 */
export class LegacySession<Session extends { readonly upstream: Upstream; connect(): Promise<void> }> {
  readonly #create: () => Session
  readonly #clock: Clock
  #opening: Promise<Session | undefined> | undefined

  constructor(create: () => Session, clock: Clock) {
    this.#create = create
    this.#clock = clock
  }

  /** Resolves with undefined if the server offers no such session. */
  get(): Promise<Session | undefined> {
    this.#opening ??= this.#open()
    return this.#opening
  }

  async #open(): Promise<Session | undefined> {
    const session = this.#create()
    const { upstream } = session
    try {
      await withDeadline(session.connect(), this.#clock, { timeout: OPEN_TIMEOUT_MS })
      if (upstream.hasHttpSession) {
        upstream.lost.catch(() => {
          this.#opening = undefined
          void upstream.retire()
        })
        return session
      }
    } catch (error) {
      if (error instanceof TypeError || isTransient(statusOf(error) ?? 0)) this.#opening = undefined
    }
    void upstream.close()
    return undefined
  }
}
