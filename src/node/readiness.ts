/** Decides what `/readyz` reports. */

import type { Readiness } from '../gateways/gateway.ts'
import type { Services } from './services.ts'

/** The first probe waits this long for the join, because a seed may have to resolve its own name first. */
const FIRST_PROBE_MS = 500

/** A node that has joined stays ready without peers. Otherwise their failure would take it out of service too. */
export class ReadinessTracker {
  readonly #services: Services
  #state: Readiness = 'starting'
  readonly #draining = new AbortController()
  /** Shared by concurrent probes, which are unauthenticated and must not pile up calls. */
  #survey: Promise<string | undefined> | undefined
  #firstProbe: Promise<void> | undefined
  #wasReady = false
  #hasJoined = false

  constructor(services: Services) {
    this.#services = services
  }

  started(): void {
    if (this.#state !== 'starting') return
    this.#state = 'joining'
    this.#services.consensus.survey.beginSearch()
    const joined = this.#services.membership.whenJoined({ timeout: Number.POSITIVE_INFINITY })
    if (joined === undefined) this.#joined()
    joined?.then(
      () => this.#joined(),
      () => {}
    )
  }

  #joined(): void {
    this.#hasJoined = true
    if (this.#state !== 'joining') return
    this.#state = 'ready'
    this.#services.consensus.survey.beginSearch()
  }

  stopping(): void {
    this.#state = 'draining'
    this.#draining.abort()
    this.#services.consensus.survey.isStopping = true
  }

  get state(): Readiness {
    return this.#state
  }

  /** Whether the node has joined at any time. */
  get hasJoined(): boolean {
    return this.#hasJoined
  }

  get draining(): AbortSignal {
    return this.#draining.signal
  }

  async current(): Promise<Readiness> {
    const { platform, agents, consensus, membership } = this.#services
    if (this.#state === 'joining')
      await (this.#firstProbe ??= membership.whenJoined({ timeout: FIRST_PROBE_MS })?.catch(() => {}))
    const isLoading = platform.isLoading?.() || (!this.#wasReady && this.#state === 'ready' && agents.awaitsGroup)
    const state = this.#state !== 'draining' && isLoading ? 'starting' : this.#state
    if (state !== 'ready') return state
    this.#wasReady = true
    this.#survey ??= consensus.survey.lag().finally(() => (this.#survey = undefined))
    const lag = await this.#survey
    return lag === undefined ? this.#state : `catching-up: ${lag}`
  }
}
