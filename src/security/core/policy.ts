import { type ProtectionOptions, protectionOf } from '../../base/core/protection.ts'
import { matches } from '../../base/core/topic-pattern.ts'

/** What messages of a type, to a target, must have: both are patterns as subscriptions have them, and match all where left out. */
export interface PolicyRule extends ProtectionOptions {
  type?: string | undefined
  /** The name of an agent, or a topic. */
  to?: string | undefined
}

/** Pairs of type and target that are kept in mind. A guess. */
const KEPT = 4_096

/** What must be protected, and how: all rules that match count together. */
export class ProtectionPolicy {
  readonly #rules: readonly PolicyRule[]
  readonly #known = new Map<string, Map<string, number>>()
  #kept = 0

  constructor(rules: readonly PolicyRule[]) {
    this.#rules = rules
  }

  get empty(): boolean {
    return this.#rules.length === 0
  }

  /** `Protection` in bits. */
  demands(type: string, to: string): number {
    if (this.#rules.length === 0) return 0
    const known = this.#known.get(type)?.get(to)
    if (known !== undefined) return known
    const demanded = this.rulesFor(type, to).reduce((sum, rule) => sum | protectionOf(rule), 0)
    if (this.#kept++ >= KEPT) {
      this.#known.clear()
      this.#kept = 0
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
