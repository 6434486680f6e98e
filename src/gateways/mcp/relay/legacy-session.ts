/** The 2025 session of a server behind a URL that speaks both revisions. */

import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { isTransient, statusOf } from '../http-errors.ts'
import type { HostedSession } from './hosted-session.ts'

const OPEN_TIMEOUT_MS = 10_000

/**
 * Lazily opened session. A tool that sends requests to its client during a call works only in a 2025 session, because
 * the 2026 revision has no channel for them. A server that keeps no 2025 sessions is asked only once.
 */
export class LegacySession {
  readonly #create: () => HostedSession
  readonly #clock: Clock
  #opening: Promise<HostedSession | undefined> | undefined

  constructor(create: () => HostedSession, clock: Clock) {
    this.#create = create
    this.#clock = clock
  }

  /** Resolves with undefined if the server offers no such session. */
  get(): Promise<HostedSession | undefined> {
    this.#opening ??= this.#open()
    return this.#opening
  }

  async #open(): Promise<HostedSession | undefined> {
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
