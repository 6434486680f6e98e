import { Media } from '../../../protocols/http2/constants.ts'
import { digestOf } from '../../runtime/delivery/digest.ts'
import type { Exchange } from '../../runtime/http2/exchange.ts'
import type { Timer } from '../../runtime/ports.ts'
import type { Inside } from '../gateway/gateway.ts'
import { preferencesOf } from './options.ts'

/** ms between two looks at whether a list has changed that somebody waits for. A guess. */
const LOOK = 250

interface Waiter {
  readonly exchange: Exchange
  readonly known: string
  /** Monotonic ms at which it is told that nothing has changed. */
  readonly until: number
}

/**
 * The names of the agents that can be asked for here. Who has the list already may wait for the next: so names are known
 * elsewhere a moment after their agents are up.
 */
export class Listing {
  readonly #inside: Inside
  readonly #waiting = new Set<Waiter>()
  #timer: Timer | undefined
  #withdrawn = false

  constructor(inside: Inside) {
    this.#inside = inside
  }

  answer(exchange: Exchange): void {
    const known = exchange.headers['if-none-match']
    const { body, etag } = this.#list()
    if (known !== etag) {
      this.#tell(exchange, etag, body)
      return
    }
    const { wait = 0 } = preferencesOf(exchange.headers)
    const waiter = { exchange, known, until: this.#inside.clock.monotonic() + wait }
    exchange.onGone = () => this.#waiting.delete(waiter)
    this.#waiting.add(waiter)
    this.#look()
  }

  /** Lists no agents from now on, so that other meshes stop routing through this node. */
  withdraw(): void {
    this.#withdrawn = true
    this.#look()
  }

  #look(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.#waiting.size === 0) return
    const now = this.#inside.clock.monotonic()
    const { body, etag } = this.#list()
    for (const waiter of this.#waiting) {
      if (waiter.known === etag && waiter.until > now) continue
      this.#waiting.delete(waiter)
      this.#tell(waiter.exchange, etag, waiter.known === etag ? undefined : body)
    }
    if (this.#waiting.size > 0) this.#timer = this.#inside.clock.after(LOOK, () => this.#look())
  }

  #tell(exchange: Exchange, etag: string, body: string | undefined): void {
    exchange.answer(body === undefined ? 304 : 200, { 'content-type': Media.json, etag }, body ?? '')
  }

  #list(): { body: string; etag: string } {
    const { peer, name } = this.#inside
    const agents = this.#withdrawn ? [] : [...new Set(Array.from(this.#inside.agents(), (agent) => agent.name))].sort()
    const body = JSON.stringify({ peer, name, agents })
    return { body, etag: `"${digestOf(body).toString('base64url')}"` }
  }
}
