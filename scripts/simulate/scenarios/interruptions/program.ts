/**
 * Handlers as plain JSON, which an interpreter in any language can run.
 *
 * A *path* identifies one evaluation of an expression in the whole run. It is the path of the enclosing expression, a
 * dot, and the index of the item, the number of the loop's iteration, or the name of the member. The handler knows a
 * call only by its `name`, which often repeats.
 */

export const AGENT = 'worker'
/** The types of the `receive` handler and of the `handle` handler. */
export const TYPES = ['received', 'handled'] as const
/** The status of the errors for which a `catch` takes its branch `busy`. */
export const BUSY = 429
/** The most iterations of a loop. */
export const MAX_TRIES = 3
/** The delay of `postpone()` and `nak()`. */
export const DELAY_MS = 20
/** The `Retry-After` of a busy step that has retries of its own. It is longer than their delays. */
const RETRY_AFTER_MS = 3_000
/** What a program knows a step's timeout by, because the message has the number of the call. */
export const TIMED_OUT = 'timeout'
/** The estimate of a step that `uses` the quota, and that quota. */
export const ESTIMATE = { calls: 1 }
export const QUOTA = { rate: 2, per: 3_000 }
/** The permits of the limiter of one run of a handler, and of the one that a worker's jobs share. */
export const PERMITS = { job: 1, process: 2 }

export interface Program {
  readonly type: (typeof TYPES)[number]
  /** Either 0, or more than the program can use. */
  readonly maxRetries: number
  readonly body: Expression
  /** The names of the notifications that are sent as soon as the job starts. */
  readonly early?: readonly string[]
  /** Its steps may have an `undo`, so the client does not retry it. */
  readonly undoes?: boolean
  /** The client cancels the job after this many events of its handlers. */
  readonly cancelAfter?: number | undefined
}

export interface Place {
  readonly path: string
  /** The iterations of the enclosing loops, as the digits of a number in base `MAX_TRIES`. */
  readonly round: number
}

/** The data of a job. */
export interface JobData extends Place {
  readonly program: Program
}

/** The options of `ctx.step()`. */
export interface StepOptions {
  readonly retries?: number | undefined
  readonly timeout?: number | undefined
  readonly uses?: boolean
}

/**
 * A paid call. It streams `tokens` parts of progress within `ms`, and returns its path or fails with `status`. With a
 * `timeout`, it fails by streaming and returning too late.
 */
export interface PaidStep extends StepOptions {
  readonly kind: 'step'
  readonly name: string
  readonly ms: number
  readonly tokens: number
  /** See `fails()`. */
  readonly failures: number
  readonly status: number
  /** A failing call streams nothing, because its retry may stream in the same attempt. */
  readonly failsSilently: boolean
  readonly undo?: Undo | undefined
  /** The handler does not list the class of its error. */
  readonly isUnlisted?: boolean
}

/** It takes `ms`, and its first `failures` calls throw. */
export interface Undo {
  readonly ms: number
  readonly failures: number
}

/** `ctx.waitFor()`, or `ctx.sleep()` if it has no `names`. */
export interface Wait {
  readonly kind: 'wait'
  readonly name: string
  readonly names: readonly string[]
  /** The duration of a sleep, or the timeout. */
  readonly ms: number | undefined
  /** A notification is sent this long after the handler has first begun the wait. */
  readonly answerMs: number | undefined
  /** `answerMs` counts from the first call of the step beside it instead. */
  readonly isAsked?: boolean
  /** Its names also belong to other waits of the job. */
  readonly sharesNames: boolean
  /** It is in a branch that the handler may abandon, where it can take a notification unobserved. */
  readonly isLoose: boolean
  /** The handler streams one part of progress before it. */
  readonly isAnnounced: boolean
}

/** Continues with the expression in `next` that has the winner's index. */
export interface Race {
  readonly kind: 'race'
  readonly items: readonly Expression[]
  readonly next: readonly Expression[]
  /**
   * `Promise.race()`, `ctx.race()`, a signal that aborts the losing waits, or a wrapper like the package `p-timeout`.
   * If it is set, a call enters a race with a timer directly, and otherwise through an async function.
   */
  readonly via?: 'promise' | 'ctx' | 'signal' | 'wrapper' | undefined
  /** The longest plain delay between the start of that call and the start of its timer. */
  readonly maxGapMs?: number | undefined
}

/** The ways to end an attempt through `ctx`. */
export type Verdict = 'postpone' | 'nak' | 'term'

export type Expression =
  | PaidStep
  | Wait
  /** It never reaches its `timeout`, because an interruption would restart that. */
  | ({ readonly kind: 'outer'; readonly name: string; readonly body: Expression } & StepOptions)
  /** With `isKnownByData`, timing decides its number among the children with its name. */
  | { readonly kind: 'child'; readonly name: string; readonly program: Program; readonly isKnownByData?: boolean }
  | { readonly kind: 'constant'; readonly value: string }
  /** A plain timer, of which nothing is stored. */
  | { readonly kind: 'timer'; readonly ms: number }
  /** Plain I/O before `body`, which takes another time in each attempt. Like `limited`, it adds nothing to the path. */
  | { readonly kind: 'delayed'; readonly maxMs: number; readonly body: Expression }
  | { readonly kind: 'limited'; readonly scope: keyof typeof PERMITS; readonly body: Expression }
  | { readonly kind: 'sequence'; readonly items: readonly Expression[] }
  | { readonly kind: 'all'; readonly items: readonly Expression[] }
  /** With `throws`, it collects the errors in an `AggregateError`. */
  | { readonly kind: 'allSettled'; readonly items: readonly Expression[]; readonly throws: boolean }
  | Race
  /** With `byClass`, it chooses its block with `instanceof`. */
  | {
      readonly kind: 'catch'
      readonly body: Expression
      readonly busy: Expression
      readonly other: Expression
      readonly byClass?: boolean
    }
  /** Repeats `body` until it succeeds, and throws the error of the last try. */
  | { readonly kind: 'loop'; readonly tries: number; readonly body: Expression }
  /** Throws the error that the enclosing `catch` has caught, a new error with that `cause`, or an unrelated one. */
  | { readonly kind: 'throw'; readonly error: 'caught' | 'wrapped' | 'unrelated' }
  | { readonly kind: 'end'; readonly verdict: Verdict }
  /** Evaluates `body`, which ends the attempt, only on the first visit. It stands for a resource that is not ready. */
  | { readonly kind: 'once'; readonly body: Expression }

/**
 * Whether a step fails after `earlier` calls at this place. A call that is wrongly repeated thus takes another path.
 */
export function fails({ failures, retries = 0 }: PaidStep, { round }: Place, earlier: number): boolean {
  return round * (retries + 1) + earlier < failures
}

/** Searches an expression and its parts, without the programs of children. */
export function contains(expression: Expression, matches: (part: Expression) => boolean): boolean {
  const parts = Object.values(expression).flat()
  return matches(expression) || parts.some((part) => part?.kind !== undefined && contains(part, matches))
}

export function retryAfterOf({ retries = 0, timeout, status }: PaidStep): number | undefined {
  return retries > 0 && timeout === undefined && status === BUSY ? RETRY_AFTER_MS : undefined
}

export function within({ path, round }: Place, member: string | number): Place {
  return { path: `${path}.${member}`, round }
}

export function isWithin(path: string, outer: string): boolean {
  return `${path}.`.startsWith(`${outer}.`)
}

export function iteration({ path, round }: Place, index: number): Place {
  return { path: `${path}.${index}`, round: round * MAX_TRIES + index }
}

export function tokensOf({ tokens }: PaidStep, path: string): string[] {
  return Array.from({ length: tokens }, (_, index) => `${path} ${index}`)
}

export function namesOf({ names, sharesNames }: Wait, { round }: Place): string[] {
  return names.map((name) => (sharesNames ? name : `${name}-${round}`))
}

export function announcementOf(path: string): string {
  return `${path} waits`
}

export function optionsOf({ type, maxRetries }: Program) {
  return { type, maxRetries, retryDelay: 10, maxRetryDelay: 40 }
}
