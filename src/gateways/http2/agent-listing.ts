/** Serves `GET /agents`: the agents' names with ETag-based long polling, or their descriptions. */

import { Media } from '../../../protocols/http2/constants.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery } from '../../../protocols/http2/query.ts'
import type { Timer } from '../../base/ports.ts'
import { digestOf } from '../../delivery/sender/ids/digest.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { preferencesOf } from './options.ts'
import { refuse } from './refuse.ts'

/** How often the list is checked for changes while a client waits. */
const POLL_MS = 250

interface Waiter {
  readonly exchange: HttpExchange
  readonly known: string
  /** Monotonic time at which to respond 304. */
  readonly until: number
}

export class AgentListing {
  readonly #components: GatewayComponents
  readonly #waiting = new Set<Waiter>()
  #timer: Timer | undefined
  #withdrawn = false

  constructor(components: GatewayComponents) {
    this.#components = components
  }

  answer(exchange: HttpExchange, caller: string): void {
    if (parseQuery(exchange.path, { describe: PARAMETERS.agents.describe }, 'ignore').describe) {
      this.#describe(exchange, caller).catch((error: unknown) => refuse(exchange, problemOf(error)))
      return
    }
    const known = exchange.headers['if-none-match']
    const { body, etag } = this.#list()
    const { wait = 0 } = known === etag ? preferencesOf(exchange.headers) : {}
    if (known !== etag || wait === 0) {
      this.#respond(exchange, etag, known === etag ? undefined : body)
      return
    }
    const waiter = { exchange, known, until: this.#components.clock.monotonic() + wait }
    exchange.onGone = () => this.#waiting.delete(waiter)
    this.#waiting.add(waiter)
    if (this.#timer === undefined) this.#poll()
  }

  /** Lists no agents from now on, so that other meshes stop routing through this node. */
  withdraw(): void {
    this.#withdrawn = true
    this.#poll()
  }

  /** Unlike the names, descriptions depend on the caller's access rules. */
  async #describe(exchange: HttpExchange, caller: string): Promise<void> {
    const { describe: _, ...query } = parseQuery(exchange.path, PARAMETERS.agents)
    const { peer, name } = this.#components
    await using proxy = this.#components.proxyAgent(caller, { hops: 1 })
    const descriptions = await proxy.discover(query)
    const body = JSON.stringify({ peer, name, agents: descriptions.map((agent) => agent.name), descriptions })
    exchange.answer(200, { 'content-type': Media.json, 'cache-control': 'no-store' }, body)
  }

  #poll(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.#waiting.size === 0) return
    const now = this.#components.clock.monotonic()
    const { body, etag } = this.#list()
    for (const waiter of this.#waiting) {
      if (waiter.known === etag && waiter.until > now) continue
      this.#waiting.delete(waiter)
      this.#respond(waiter.exchange, etag, waiter.known === etag ? undefined : body)
    }
    if (this.#waiting.size > 0) this.#timer = this.#components.clock.after(POLL_MS, () => this.#poll())
  }

  #respond(exchange: HttpExchange, etag: string, body: string | undefined): void {
    exchange.answer(body === undefined ? 304 : 200, { 'content-type': Media.json, etag }, body ?? '')
  }

  #list(): { body: string; etag: string } {
    const { peer, name } = this.#components
    const agents = this.#withdrawn
      ? []
      : [...new Set(Array.from(this.#components.agents(), (agent) => agent.name))].sort()
    const body = JSON.stringify({ peer, name, agents })
    return { body, etag: `"${digestOf(body).toString('base64url')}"` }
  }
}
