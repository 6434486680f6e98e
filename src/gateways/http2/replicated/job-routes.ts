/** Runs the requests about replicated jobs, and ends them when their client leaves or the gateway stops. */

import type { Clock } from '../../../base/ports.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { Jobs } from '../../../jobs/types.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import type { PublicUrl } from '../public-url.ts'

export interface JobCall {
  readonly exchange: HttpExchange
  readonly clock: Clock
  /** Acts for the authenticated caller. */
  readonly jobs: Jobs
  /** The path under which a proxy serves the listener, or an empty string. */
  readonly prefix: string
  /** Aborted when the client disconnects or the gateway stops. */
  readonly signal: AbortSignal
}

/** The gateway stores nothing about a job, so a client may send each call to a different node. */
export class JobRoutes {
  readonly #components: GatewayComponents
  readonly #publicUrl: PublicUrl
  readonly #inFlight = new Set<AbortController>()

  constructor(components: GatewayComponents, publicUrl: PublicUrl) {
    this.#publicUrl = publicUrl
    this.#components = components
  }

  async run<T>(exchange: HttpExchange, caller: string, serve: (call: JobCall) => Promise<T>): Promise<T> {
    const abort = new AbortController()
    exchange.onGone = () => abort.abort()
    this.#inFlight.add(abort)
    try {
      const { clock, jobs } = this.#components
      const prefix = this.#publicUrl.prefixOf(exchange)
      return await serve({ exchange, clock, prefix, jobs: jobs(caller), signal: abort.signal })
    } catch (error) {
      // If the signal is aborted and the client is still there, the gateway is stopping.
      throw abort.signal.aborted ? stoppedError() : error
    } finally {
      this.#inFlight.delete(abort)
    }
  }

  /** Ends the long polls and event streams, so that their clients continue at another node. */
  stop(): void {
    for (const abort of this.#inFlight) abort.abort()
  }
}
