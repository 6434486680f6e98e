/**
 * Adds code that a worker cannot see to a generated program: delays, limiters, timeouts and `instanceof`.
 *
 * The result stays defined whatever the delays are. Timing never decides the number of a step, and the winner of a race
 * is followed by a call at once.
 */

import type { SeededRandom } from '../../seeded-random.ts'
import { ANSWER_MS, type Dialect, SHARED_NAME, WAIT_MS, withRethrows } from './generator.ts'
import { BUSY, contains, type Expression, type PaidStep, type Program, type Race, type Wait } from './program.ts'

/** Most delays exceed the second after which a job parks. Virtual time costs real time, so few are long. */
const DELAYS_MS = [5, 100, 1_500, 3_000]
const LONG_DELAY_MS = 30_000
const LONG_DELAY_SHARE = 0.06
const TIMERS_MS = [20, 150, 400, 1_500]

export interface WorkerKind {
  readonly dialect: Dialect
  /** The handler runs in a node, which restores classes, watches promises and keeps it alive while its job is parked. */
  readonly isLocal: boolean
}

interface Position {
  /** Plain code in an outer step is its own work. A drain waits for that, and a retry repeats its progress. */
  readonly isNested?: boolean
  /** A wait here could make an error final that the handler needs to have retried. */
  readonly isGuarded?: boolean
  readonly isCaught?: boolean
}

export function addPlainCode(program: Program, chance: SeededRandom, worker: WorkerKind): Program {
  return new Rewriter(program, chance, worker).rewrite(true)
}

function mayFail(item: Expression): boolean {
  return contains(item, (part) => part.kind === 'child' || (part.kind === 'step' && part.failures > 0))
}

/** Rewrites one job. */
class Rewriter {
  readonly #program: Program
  readonly #chance: SeededRandom
  readonly #worker: WorkerKind
  readonly #isConcurrent: boolean
  readonly #limiter: 'job' | 'process' | undefined
  #names = 0
  /** A replay waits a minute for a call, which two long delays could exceed. */
  #hasLongDelay = false

  constructor(program: Program, chance: SeededRandom, worker: WorkerKind) {
    this.#program = program
    this.#chance = chance
    this.#worker = worker
    this.#isConcurrent = contains(program.body, ({ kind }) => ['all', 'allSettled', 'race'].includes(kind))
    this.#limiter = chance.pick([undefined, 'job', 'process'] as const)
  }

  /** Only a root may fail for an unlisted class, and none whose undo would have to replay that error. */
  rewrite(isRoot: boolean): Program {
    const program = this.#program
    const body = withRethrows(this.#rewrite(program.body, {}))
    const { dialect, isLocal } = this.#worker
    if (!isLocal && dialect !== 'http' && this.#chance.happens(0.25))
      return { ...program, body: sequence(this.#lostRace(), body) }
    if (!isRoot || !isLocal || program.undoes || !this.#chance.happens(0.15)) return { ...program, body }
    return { ...program, body: sequence(this.#unlistedCatch(), body) }
  }

  #rewrite(expression: Expression, position: Position): Expression {
    const chance = this.#chance
    const guarded = (item: Expression): Expression => this.#rewrite(item, { ...position, isGuarded: true })
    switch (expression.kind) {
      case 'step':
      case 'outer':
      case 'child':
      case 'wait': {
        const call = this.#wrap(this.#call(expression, position), position)
        return this.#worker.dialect !== 'http' && chance.happens(this.#worker.isLocal ? 0.12 : 0.04)
          ? sequence(this.#pattern(position), call)
          : call
      }
      case 'sequence':
        return { ...expression, items: expression.items.map((item) => this.#rewrite(item, position)) }
      case 'all':
        // Delays would decide which error a `catch` block gets, even in an undisturbed run.
        if (position.isCaught && expression.items.filter(mayFail).length > 1)
          return this.#delayed(this.#withoutPlainCode(expression, position), position)
        return { ...expression, items: expression.items.map(guarded) }
      case 'allSettled':
        return { ...expression, items: expression.items.map(guarded) }
      case 'race':
        return this.#race(expression, position)
      case 'catch': {
        const { body, busy, other } = expression
        const byClass = this.#worker.isLocal && chance.happens(0.5)
        const caught = this.#rewrite(body, { ...position, isGuarded: true, isCaught: true })
        return { ...expression, body: caught, busy: guarded(busy), other: guarded(other), byClass }
      }
      case 'loop':
        // A branch that outlives its iteration would compete with the next one for the numbers of its steps.
        if (contains(expression, ({ kind }) => kind === 'all'))
          return this.#delayed(this.#withoutPlainCode(expression, position), position)
        return { ...expression, body: guarded(expression.body) }
      default:
        return expression
    }
  }

  #withoutPlainCode(expression: Expression, { isNested }: Position): Expression {
    const name = this.#name()
    return JSON.parse(JSON.stringify(expression), (key, part) => {
      if (key === 'isAnnounced') return part && !isNested
      return part === SHARED_NAME ? name : part
    })
  }

  #call(call: Expression, position: Position): Expression {
    if (!('name' in call)) return call
    if (call.kind === 'wait') return { ...call, isAnnounced: call.isAnnounced && !position.isNested }
    const name = this.#isConcurrent && call.name === SHARED_NAME ? this.#name() : call.name
    if (call.kind === 'outer') return { ...call, name, body: this.#rewrite(call.body, { ...position, isNested: true }) }
    if (call.kind === 'child')
      return { ...call, name, program: new Rewriter(call.program, this.#chance, this.#worker).rewrite(false) }
    const uses = this.#worker.dialect === 'waits' && this.#limiter === 'process' && this.#chance.happens(0.5)
    // Beside plain code or the loser of a race, a retry may stay in its attempt.
    const failsSilently = call.failsSilently || position.isNested === true || Boolean(call.retries)
    return { ...call, name, uses, failsSilently }
  }

  /** A permit that is held around an outer step or a child could be the one that their own calls need. */
  #wrap(call: Expression, position: Position): Expression {
    const scope = this.#limiter
    const isLeaf = call.kind === 'step' || (call.kind === 'wait' && call.names.length === 0)
    const isLimited = scope !== undefined && isLeaf && this.#chance.happens(0.7)
    const body: Expression = isLimited ? { kind: 'limited', scope, body: call } : call
    return this.#chance.happens(0.25) ? this.#delayed(body, position) : body
  }

  #delayed(body: Expression, position: Position): Expression {
    return { kind: 'delayed', maxMs: this.#maxDelay(position), body }
  }

  #maxDelay({ isNested }: Position): number {
    if (isNested || this.#hasLongDelay || !this.#chance.happens(LONG_DELAY_SHARE)) return this.#chance.pick(DELAYS_MS)
    this.#hasLongDelay = true
    return LONG_DELAY_MS
  }

  #race(race: Race, position: Position): Expression {
    const chance = this.#chance
    const items = race.items.map((item) => this.#call(item, position))
    const next = race.next.map((item) => this.#call(item, position))
    if (items[1]!.kind === 'timer' && this.#worker.isLocal) return this.#withTimeout({ ...race, items, next }, position)
    const via = this.#worker.isLocal ? chance.pick(['promise', 'ctx', 'signal'] as const) : undefined
    return this.#wrap({ ...race, items, next, via }, position)
  }

  #withTimeout(race: Race, position: Position): Expression {
    const chance = this.#chance
    const isWait = race.items[0]!.kind === 'wait'
    const ways = ['promise', 'wrapper', 'ctx', isWait ? 'signal' : 'promise'] as const
    const via = chance.pick(ways)
    const maxGapMs = !isWait && chance.happens(0.4) ? this.#maxDelay(position) : undefined
    // A wrapper still awaits its wait after the timeout.
    const items = race.items.map((item) =>
      item.kind === 'wait' && via === 'wrapper' ? { ...item, isLoose: true } : item
    )
    return this.#wrap({ ...race, items, via, maxGapMs }, position)
  }

  /** An expression that never throws. */
  #pattern(position: Position): Expression {
    const { dialect, isLocal } = this.#worker
    const mayWait = dialect === 'waits' && isLocal && !position.isGuarded
    if (mayWait && this.#chance.happens(0.3)) return this.#question(position)
    if (!isLocal || this.#chance.happens(0.25)) return this.#namesakes(position)
    const step = { ...this.#step(), ms: this.#chance.pick([10, 250, 1_000]) }
    const call = mayWait && this.#chance.happens(0.6) ? this.#wait() : step
    const items = [call, { kind: 'timer', ms: this.#chance.pick(TIMERS_MS) }] as const
    return this.#withTimeout({ kind: 'race', items, next: [this.#step(), this.#step()] }, position)
  }

  /**
   * A step that outlasts its timer, at the start of a job, where no retry decides the race again. A gateway cannot keep a
   * worker's timer from beating a replayed winner.
   */
  #lostRace(): Expression {
    const [maxGapMs, ms] = [this.#chance.pick(DELAYS_MS), Math.max(...TIMERS_MS)]
    const items = [
      { ...this.#step(), ms: maxGapMs + 2 * ms },
      { kind: 'timer', ms }
    ] as const
    return { kind: 'race', items, next: [this.#step(), this.#step()], via: 'promise', maxGapMs }
  }

  /** A wait whose notification comes only once a slow branch beside it has asked for it. */
  #question(position: Position): Expression {
    const name = this.#name()
    const wait = { ...this.#wait(), name, names: [name], ms: undefined, answerMs: 300, isAsked: true }
    return { kind: 'all', items: [wait, this.#delayed(this.#step(), position)] }
  }

  /** Parallel branches whose children share their names, and differ in their data. */
  #namesakes(position: Position): Expression {
    const [first, second] = [this.#name(), this.#name()]
    const child = (name: string, failures: number): Expression => {
      const body = sequence({ ...this.#step(), failures, undo: undefined })
      const program = { type: this.#program.type, maxRetries: 0, body }
      return this.#wrap({ kind: 'child', name, program, isKnownByData: true }, position)
    }
    const fallback = { kind: 'constant', value: 'default' } as const
    const branch = (): Expression => {
      const body = child(first, Number(this.#chance.happens(0.3)))
      return sequence({ kind: 'catch', body, busy: fallback, other: fallback }, child(second, 0))
    }
    return { kind: 'all', items: [branch(), branch()] }
  }

  /** A fallback that a replay does not take, because the error has lost its class. */
  #unlistedCatch(): Expression {
    const body = { ...this.#step(), failures: 1, isUnlisted: true }
    const other = this.#chance.pick<Expression>([this.#step(), { kind: 'throw', error: 'caught' }])
    return { kind: 'catch', body, busy: this.#step(), other, byClass: true }
  }

  #step(): PaidStep {
    const undo = this.#program.undoes && this.#chance.happens(0.6) ? { ms: 10, failures: 0 } : undefined
    const ms = this.#chance.below(40)
    return { kind: 'step', name: this.#name(), ms, tokens: 0, failures: 0, status: BUSY, failsSilently: true, undo }
  }

  #wait(): Wait {
    const chance = this.#chance
    const name = this.#name()
    const wait = { kind: 'wait', name, sharesNames: false, isLoose: false, isAnnounced: false } as const
    if (chance.happens(0.3)) return { ...wait, names: [], ms: chance.pick(WAIT_MS), answerMs: undefined }
    return { ...wait, names: [name], ms: undefined, answerMs: chance.happens(0.3) ? undefined : chance.pick(ANSWER_MS) }
  }

  #name(): string {
    return `plain-${++this.#names}`
  }
}

function sequence(...items: Expression[]): Expression {
  return { kind: 'sequence', items }
}
