/** Serves `GET /agents`, the list of agent names, with ETag-based long polling. */

import { Media } from '../../../protocols/http2/constants.ts'
import type { Timer } from '../../base/ports.ts'
import { digestOf } from '../../delivery/sender/ids/digest.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { preferencesOf } from './options.ts'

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

  answer(exchange: HttpExchange): void {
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
