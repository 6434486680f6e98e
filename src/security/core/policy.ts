/** Determines whether a message must be signed, authenticated or encrypted, from its type and target. */

import { type ProtectionOptions, protectionOf } from '../../base/core/protection.ts'
import { matches } from '../../base/core/topic-pattern.ts'

/** Required protection for matching messages. `type` and `to` are topic patterns, and match everything if omitted. */
export interface PolicyRule extends ProtectionOptions {
  type?: string | undefined
  /** The name of an agent, or a topic. */
  to?: string | undefined
}

/** Cached pairs of type and target. */
const MAX_CACHED = 4_096

/** The requirements of all matching rules are combined. */
export class ProtectionPolicy {
  readonly #rules: readonly PolicyRule[]
  readonly #known = new Map<string, Map<string, number>>()
  #cached = 0

  constructor(rules: readonly PolicyRule[]) {
    this.#rules = rules
  }

  get empty(): boolean {
    return this.#rules.length === 0
  }

  /** Returns `Protection` flags. */
  demands(type: string, to: string): number {
    if (this.#rules.length === 0) return 0
    const known = this.#known.get(type)?.get(to)
    if (known !== undefined) return known
    const demanded = this.rulesFor(type, to).reduce((sum, rule) => sum | protectionOf(rule), 0)
    if (this.#cached++ >= MAX_CACHED) {
      this.#known.clear()
      this.#cached = 0
    }
    const targets = this.#known.get(type)
    if (targets === undefined) this.#known.set(type, new Map([[to, demanded]]))
    else targets.set(to, demanded)
    return demanded
  }

  rulesFor(type: string, to: string): PolicyRule[] {
    return this.#rules.filter((rule) => matches(rule.type ?? '>', type) && matches(rule.to ?? '>', to))
  }
}
