/** The state of one dial, which tries each route to a peer once. */

import { DETOUR_ROUTE, isDirect } from './known-paths.ts'
import { transportOf } from './transports.ts'

export interface PassOptions {
  /** Picks the routes to try, given the peer's known routes. Called repeatedly, because more may become known. */
  select(known: readonly string[]): readonly string[]
  /** No caller waits for it, so it leaves room for other dials. */
  readonly isBackground?: boolean
}

/** It fails when all of its routes have failed. It does not wait for a detour, whose search can take seconds. */
export class Pass {
  /** In monotonic ms. */
  readonly since: number
  readonly isBackground: boolean
  readonly #select: PassOptions['select']
  readonly #reject: (error: unknown) => void
  readonly #failures = new Map<string, unknown>()
  /** The routes that have not failed, best first. */
  routes: readonly string[] = []

  constructor({ select, isBackground = false }: PassOptions, now: number, reject: (error: unknown) => void) {
    this.since = now
    this.isBackground = isBackground
    this.#select = select
    this.#reject = reject
  }

  update(known: readonly string[]): void {
    this.routes = this.#select(known).filter((route) => !this.#failures.has(route))
    if (this.routes.some((route) => route !== DETOUR_ROUTE)) return
    const errors = [...new Set(this.#failures.values())]
    this.fail(
      errors.length > 1
        ? new AggregateError(errors, 'all addresses failed')
        : (errors[0] ?? new Error('it has no known address'))
    )
  }

  routeFailed(route: string, error: unknown): void {
    if (!this.routes.includes(route)) return
    this.#failures.set(route, error)
    this.routes = this.routes.filter((other) => other !== route)
  }

  fail(error: unknown): void {
    this.routes = []
    this.#reject(error)
  }
}

/** The remaining routes of all passes. The first has the preferred transport, whichever route worked last. */
export function routesOf(passes: readonly Pass[]): string[] {
  const routes = passes.flatMap((pass) => pass.routes)
  const best = routes.find(isTcp) ?? routes.find(isDirect) ?? routes.find((route) => route !== DETOUR_ROUTE)
  return best === undefined ? [] : [...new Set([best, ...routes])]
}

export function isTcp(route: string): boolean {
  return isDirect(route) && transportOf(route) === 'tcp'
}
