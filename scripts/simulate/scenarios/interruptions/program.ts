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

export interface Program {
  readonly type: (typeof TYPES)[number]
  /** Either 0, or more than the program can use. */
  readonly maxRetries: number
  readonly body: Expression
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
}

/** The ways to end an attempt through `ctx`. */
export type Verdict = 'postpone' | 'nak' | 'term'

export type Expression =
  | PaidStep
  /** It never reaches its `timeout`, because an interruption would restart that. */
  | ({ readonly kind: 'outer'; readonly name: string; readonly body: Expression } & StepOptions)
  | { readonly kind: 'child'; readonly name: string; readonly program: Program }
  | { readonly kind: 'constant'; readonly value: string }
  /** A plain timer, of which nothing is stored. */
  | { readonly kind: 'timer'; readonly ms: number }
  | { readonly kind: 'sequence'; readonly items: readonly Expression[] }
  | { readonly kind: 'all'; readonly items: readonly Expression[] }
  /** With `throws`, it collects the errors in an `AggregateError`. */
  | { readonly kind: 'allSettled'; readonly items: readonly Expression[]; readonly throws: boolean }
  /** Continues with the expression in `next` that has the winner's index. */
  | { readonly kind: 'race'; readonly items: readonly Expression[]; readonly next: readonly Expression[] }
  | { readonly kind: 'catch'; readonly body: Expression; readonly busy: Expression; readonly other: Expression }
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

export function optionsOf({ type, maxRetries }: Program) {
  return { type, maxRetries, retryDelay: 10, maxRetryDelay: 40 }
}
