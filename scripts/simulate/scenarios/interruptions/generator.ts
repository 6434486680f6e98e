/** Generates random programs, within the limits that docs/job-reference.md gives for the names of steps. */

import type { SeededRandom } from '../../seeded-random.ts'
import { BUSY, contains, type Expression, MAX_TRIES, type PaidStep, type Program, TYPES, type Wait } from './program.ts'

const MAX_DEPTH = 3
const ENOUGH_RETRIES = 50
export const SHARED_NAME = 'call'
/** A call that succeeds ends this long before its timeout. */
const SPARE_MS = 20
const UNREACHED_TIMEOUT_MS = 3_600_000
const SHARED_NOTIFICATIONS = ['approve', 'reject']
/** A run parks after a second, unless its deadline is within another. */
export const WAIT_MS = [0, 50, 900, 2_500, 4_000]
/** Some notifications arrive just as their job parks. */
export const ANSWER_MS = [0, 300, 960, 1_000, 2_450, 3_000]

/**
 * The worker protocol has no nested steps and no options of steps, and does not replay concurrent outcomes in their
 * first order. `waits` is `node` with sleeps, notifications and `undo`.
 */
export type Dialect = 'node' | 'http' | 'waits'

const COMMON_KINDS = ['catch', 'catch', 'catch', 'loop', 'sequence', 'child'] as const
const SEQUENTIAL_KINDS = [...COMMON_KINDS, 'outer', 'outer'] as const
const NODE_KINDS = [...COMMON_KINDS, 'all', 'allSettled', 'outer', 'outer', 'race', 'race'] as const
const KINDS = {
  http: [...COMMON_KINDS, 'all', 'allSettled'],
  node: NODE_KINDS,
  waits: [...NODE_KINDS, 'race', 'race', 'race']
} as const

interface Context {
  readonly depth: number
  readonly sharesName: boolean
  /** Steps may have `retries` and a `timeout`. */
  readonly hasOptions: boolean
  /** No calls overlap, so a step that fails after streaming always gets a new attempt for its retry. */
  readonly isSequential: boolean
  /** The probability that a step fails. With 0, nothing in the expression fails. */
  readonly risk: number
  readonly isParallel: boolean
  readonly isRepeated: boolean
  /** An enclosing step has retries. */
  readonly isRetried: boolean
  /** Every attempt of the job that gets this far evaluates the expression, once and with nothing beside it. */
  readonly isCertain: boolean
  /** It is in a branch of this job's `Promise.all()` or `Promise.allSettled()`. */
  readonly isBranch: boolean
  /** Steps may have an `undo`. */
  readonly undoes: boolean
}

export function generate(chance: SeededRandom, dialect: Dialect): Program {
  const sharesName = dialect !== 'http' && chance.happens(0.5)
  const hasOptions = dialect !== 'http' && chance.happens(0.4)
  const undoes = dialect === 'waits' && chance.happens(0.4)
  const program = new Generator(chance, dialect).program({
    depth: 0,
    sharesName,
    hasOptions,
    isSequential: hasOptions && chance.happens(0.3),
    risk: 0.1,
    isParallel: false,
    isRepeated: false,
    isRetried: false,
    isCertain: true,
    isBranch: false,
    undoes
  })
  if (!undoes) return program
  const last = chance.pick<Expression>([
    { kind: 'end', verdict: 'term' },
    { kind: 'end', verdict: 'term' },
    { kind: 'constant', value: 'done' }
  ])
  const cancelAfter = chance.happens(0.4) ? 2 + chance.below(12) : undefined
  return { ...program, body: { kind: 'sequence', items: [program.body, last] }, cancelAfter }
}

/** Generates one job. */
class Generator {
  readonly #chance: SeededRandom
  readonly #dialect: Dialect
  #names = 0
  /** The other branches of a rejected `Promise.all()` may still be making calls. */
  #hasBackground = false

  constructor(chance: SeededRandom, dialect: Dialect) {
    this.#chance = chance
    this.#dialect = dialect
  }

  program(context: Context): Program {
    const chance = this.#chance
    const items = this.#several(context, context.depth === 0 ? 2 + chance.below(3) : 1 + chance.below(2))
    if (context.risk > 0 && chance.happens(0.15))
      items.splice(1 + chance.below(items.length), 0, { kind: 'once', body: this.#unrelatedEnd() })
    const options = { type: chance.pick(TYPES), maxRetries: chance.pick([0, ENOUGH_RETRIES]) }
    if (this.#dialect !== 'waits') return { ...options, body: { kind: 'sequence', items } }
    for (let left = context.depth === 0 ? chance.below(3) : 0; left > 0; left--)
      items.splice(chance.below(items.length + 1), 0, this.#wait(context))
    const early = Array.from({ length: chance.pick([0, 0, 1, 3]) }, () => chance.pick(SHARED_NOTIFICATIONS))
    return { ...options, body: withRethrows({ kind: 'sequence', items }), early, undoes: context.undoes }
  }

  #several(context: Context, count: number): Expression[] {
    return Array.from({ length: count }, () => this.#expression(context))
  }

  #expression(outer: Context): Expression {
    const chance = this.#chance
    if (chance.happens(0.15 + outer.depth / MAX_DEPTH - 0.1 * outer.depth) || outer.depth >= MAX_DEPTH)
      return this.#dialect === 'waits' && chance.happens(0.2) ? this.#wait(outer) : this.#step(outer)
    const context = { ...outer, depth: outer.depth + 1 }
    const kind = chance.pick(context.isSequential ? SEQUENTIAL_KINDS : KINDS[this.#dialect])
    switch (kind) {
      case 'catch':
        return this.#catch({ ...context, isCertain: false })
      case 'loop':
        return {
          kind,
          tries: chance.pick([2, MAX_TRIES]),
          body: this.#risky({ ...context, isRepeated: true, isCertain: false })
        }
      case 'sequence':
        return { kind, items: this.#several(context, 2) }
      case 'child':
        return this.#child(context)
      case 'outer':
        return this.#outer(context)
      case 'all':
        this.#hasBackground = true
        return { kind, items: this.#branches(context, true) }
      case 'allSettled': {
        const throws = chance.happens(0.4)
        return { kind, throws, items: this.#branches(riskier(context), throws) }
      }
      default:
        return this.#race(context)
    }
  }

  #name({ sharesName }: Context): string {
    return sharesName ? SHARED_NAME : `call-${++this.#names}`
  }

  /** A second failure in a parallel branch would make the retries of all earlier steps depend on timing. */
  #step(context: Context): PaidStep {
    const chance = this.#chance
    const failures = chance.happens(context.risk) ? (!context.isParallel && chance.happens(0.15) ? 2 : 1) : 0
    const [ms, tokens] = [chance.below(chance.pick([1, 20, 120])), chance.pick([0, 0, 1, 3])]
    const status = chance.pick([BUSY, 500])
    const hasUndo = context.undoes && chance.happens(0.6)
    const undo = hasUndo ? { ms: chance.pick([0, 10, 100]), failures: Number(chance.happens(0.1)) } : undefined
    const step = { kind: 'step', name: this.#name(context), ms, tokens, failures, status, undo } as const
    if (!context.hasOptions || chance.happens(0.5))
      return { ...step, failsSilently: context.isRetried && !context.isSequential }
    const retries = chance.pick([0, 1, 1, 2])
    const timeout = retries === 0 || chance.happens(0.3) ? ms + SPARE_MS : undefined
    // The handler sees as many errors as it would from the step without retries.
    const failedCalls = failures * (retries + 1) + chance.below(retries + 1)
    return {
      ...step,
      retries,
      timeout,
      failures: failedCalls,
      failsSilently: timeout !== undefined || !context.isSequential
    }
  }

  /** Waits share their names only where each attempt gives them the same numbers. */
  #wait({ isCertain, isBranch }: Context): Wait {
    const chance = this.#chance
    const flags = { sharesNames: isCertain, isLoose: isBranch, isAnnounced: !isBranch && chance.happens(0.5) }
    const own = `wait-${++this.#names}`
    const ms = chance.pick(WAIT_MS)
    if (chance.happens(0.35))
      return { kind: 'wait', name: isCertain ? 'nap' : own, names: [], ms, answerMs: undefined, ...flags }
    const names = isCertain ? chance.shuffled(SHARED_NOTIFICATIONS).slice(chance.below(2)) : [own]
    const hasTimeout = chance.happens(0.6)
    const answerMs = hasTimeout && chance.happens(0.25) ? undefined : chance.pick(ANSWER_MS)
    return { kind: 'wait', name: names.join(), names, ms: hasTimeout ? ms : undefined, answerMs, ...flags }
  }

  #outer(context: Context): Expression {
    const chance = this.#chance
    const retries = context.hasOptions ? chance.pick([0, 1, 1, 2]) : 0
    const timeout = context.hasOptions && chance.happens(0.3) ? UNREACHED_TIMEOUT_MS : undefined
    const name = this.#name(context)
    const items = this.#several(retries > 0 ? riskier({ ...context, isRetried: true }) : context, 2)
    return { kind: 'outer', name, retries, timeout, body: { kind: 'sequence', items } }
  }

  /** A child with `undo` steps never fails, because a retry of its parent would run them again. It may be cancelled. */
  #child(context: Context): Expression {
    const undoes = context.undoes && this.#chance.happens(0.5)
    const own = { depth: context.depth + 1, isCertain: true, isBranch: false, undoes, risk: undoes ? 0 : context.risk }
    const program = new Generator(this.#chance, this.#dialect).program({ ...context, ...own })
    return { kind: 'child', name: this.#name(context), program }
  }

  #risky(context: Context): Expression {
    const isChild = context.depth < MAX_DEPTH && this.#chance.happens(0.2)
    return isChild ? this.#child(riskier({ ...context, depth: context.depth + 1 })) : this.#expression(riskier(context))
  }

  /** An HTTP worker cannot tell which of two stored errors came first, and names only one when it fails a job. */
  #branches(outer: Context, throws: boolean): Expression[] {
    const chance = this.#chance
    const count = chance.pick([2, 2, 3])
    const failing = this.#dialect === 'http' && throws ? chance.below(count) : undefined
    return Array.from({ length: count }, (_, index) => {
      const risk = (failing ?? index) === index ? outer.risk : 0
      const context = { ...outer, isParallel: true, isCertain: false, isBranch: true, risk }
      const first = this.#expression(context)
      return chance.happens(0.5) ? first : { kind: 'sequence', items: [first, this.#step(context)] }
    })
  }

  /** A timer changes the order of calls, which matters if they run in parallel or their numbers depend on it. */
  #race(context: Context): Expression {
    const chance = this.#chance
    const { isParallel, isRepeated, sharesName } = context
    const mayUseTimer = !isParallel && !(sharesName && (isRepeated || this.#hasBackground))
    const rival = { ...context, depth: MAX_DEPTH, isParallel: true, risk: Math.min(context.risk * 2, 0.6) }
    const call = (): Expression => (chance.happens(0.3) ? this.#child(rival) : this.#step(rival))
    const wait = (): Wait => ({ ...this.#wait(context), isAnnounced: false })
    const rivals = (): Expression[] => {
      if (this.#dialect === 'waits' && chance.happens(0.75))
        return chance.shuffled([wait(), ...chance.pick([[wait], [wait], [call], [wait, call]]).map((make) => make())])
      if (!mayUseTimer || !chance.happens(0.4)) return [call(), call()]
      return [this.#child(rival), { kind: 'timer', ms: chance.pick([20, 150, 400]) }]
    }
    const items = rivals()
    return { kind: 'race', items, next: items.map(() => this.#step(context)) }
  }

  /**
   * A failed step stays failed once a later step with its name has succeeded, unless the handler throws its error. A
   * `catch` block that ends the attempt in another way therefore guards steps with their own names.
   */
  #catch(context: Context): Expression {
    const chance = this.#chance
    const style = chance.pick(['recovers', 'recovers', 'recovers', 'recovers', 'rethrows', 'ends'])
    const inner = style === 'ends' ? { ...context, sharesName: false } : context
    const block = (): Expression => {
      if (style === 'recovers')
        return chance.happens(0.3) ? { kind: 'constant', value: 'default' } : this.#expression({ ...inner, depth: 2 })
      const last: Expression =
        style === 'ends' ? this.#unrelatedEnd() : { kind: 'throw', error: chance.pick(['caught', 'wrapped'] as const) }
      return chance.happens(0.5) ? last : { kind: 'sequence', items: [this.#step({ ...inner, risk: 0 }), last] }
    }
    return { kind: 'catch', body: this.#risky(inner), busy: block(), other: block() }
  }

  #unrelatedEnd(): Expression {
    const how = this.#chance.pick(['postpone', 'postpone', 'nak', 'term', 'throw'] as const)
    return how === 'throw' ? { kind: 'throw', error: 'unrelated' } : { kind: 'end', verdict: how }
  }
}

/**
 * A wait in another branch may end after an error, which then runs again only if the handler throws it. In a job with
 * such a wait, a `catch` block that ends the attempt in another way therefore throws its error on the next visit.
 */
export function withRethrows(body: Expression): Expression {
  if (!contains(body, (part) => part.kind === 'wait' && part.isLoose)) return body
  const rewrite = (part: Expression): Expression => {
    if (part.kind === 'end' || (part.kind === 'throw' && part.error === 'unrelated'))
      return {
        kind: 'sequence',
        items: [
          { kind: 'once', body: part },
          { kind: 'throw', error: 'wrapped' }
        ]
      }
    return part.kind === 'sequence' ? { ...part, items: part.items.map(rewrite) } : part
  }
  return withoutCaughtOnce(
    JSON.parse(JSON.stringify(body), (key, part) => (key === 'busy' || key === 'other' ? rewrite(part) : part)),
    false
  )
}

/** A single throw that the handler catches ends no attempt, and would make its result depend on the number of visits. */
function withoutCaughtOnce(part: Expression, isCaught: boolean): Expression {
  const inner = (item: Expression, catches = false): Expression => withoutCaughtOnce(item, isCaught || catches)
  if (part.kind === 'once') return isCaught && part.body.kind === 'throw' ? { kind: 'constant', value: 'ready' } : part
  if (part.kind === 'catch')
    return { ...part, body: inner(part.body, true), busy: inner(part.busy), other: inner(part.other) }
  if ('items' in part)
    return { ...part, items: part.items.map((item) => inner(item, part.kind === 'allSettled' && !part.throws)) }
  return 'body' in part ? { ...part, body: inner(part.body, part.kind === 'loop') } : part
}

/**
 * A retry gets no new attempt within an outer step that has done work of its own, and a slow round trip counts as such
 * work. The calls that may be retried there fail without streaming, as they do beside a parallel call.
 */
export function silenced<Part>(part: Part, isRetried: boolean): Part {
  if (Array.isArray(part)) return part.map((item) => silenced(item, isRetried)) as Part
  if (typeof part !== 'object') return part
  const { kind, retries = 0 } = part as { kind?: string; retries?: number }
  const mayRetry = isRetried || retries > 0
  if (kind === 'child') return part
  if (kind === 'wait') return mayRetry ? { ...part, isAnnounced: false } : part
  if (kind === 'step') return mayRetry ? { ...part, failsSilently: true } : part
  return Object.fromEntries(Object.entries(part!).map(([key, inner]) => [key, silenced(inner, mayRetry)])) as Part
}

function riskier(context: Context): Context {
  return { ...context, risk: context.risk === 0 ? 0 : 0.5 }
}
