/** Decides what one call of a step's function counts. */

import { MAX_AMOUNT, MAX_RESOURCES } from '../../../protocols/replicated-jobs/constants.ts'
import type { Amounts, ReportedUsage, StepUsage } from '../../../protocols/replicated-jobs/limits.ts'
import type { Correction } from '../../../protocols/replicated-jobs/messages.ts'
import { optionError } from '../../base/core/option-errors.ts'
import { MAX_RETRY_AFTER } from '../../base/core/retry.ts'
import { isRateLimit, isRefusal, transientOf } from '../../delivery/transient-error.ts'
import { usedAmounts } from '../../messaging/options/terms.ts'
import type { UsedAmounts } from '../../messaging/step.ts'
import { checkArguments, wrongArgument } from '../../messaging/wrong-argument.ts'
import { sum } from '../core/rate-window.ts'
import type { Result } from '../core/run/calls.ts'
import type { Meter } from '../core/run/ports.ts'
import type { CorrectionSource, Corrections } from './corrections.ts'

/** How long a rate limit without `Retry-After` holds its resources. */
const DEFAULT_HOLD_MS = 1_000

/** `grantedAt` is by the leader's clock, and 0 for a call without a grant. */
export interface MeteredCall extends Pick<ReportedUsage, 'key' | 'granted' | 'grantedAt' | 'provider' | 'stem'> {
  readonly address: Pick<Correction, 'agent' | 'id' | 'sequence' | 'portable'>
  /** The user has estimated it. */
  readonly hasUses: boolean
  /** The resources for which the step itself has an estimate or a guess. */
  readonly estimated: readonly string[]
}

/**
 * A call counts what it reports. Otherwise it counts its estimate if it may have been served, and nothing if not.
 *
 * An outside worker repeats its calls at a gateway that takes the job over. Such a call counts with its outcome, which is
 * stored only once. It sends corrections only after that, or when the run is over without it.
 */
export class StepMeter implements Meter, CorrectionSource {
  readonly #call: MeteredCall
  readonly #corrections: Corrections
  readonly #reported = new Map<string, number>()
  /** What the voters count once they have all corrections so far. */
  #counted: Amounts
  #state: 'running' | 'returned' | 'failed' | 'refused' = 'running'
  /** The hold that its provider has asked for, and the one that the next correction passes on. */
  #retryAfter = 0
  #holdMs = 0
  #isLate = false
  #awaitsOutcome: boolean
  /** The outcome with its usage, until that is known to be stored. */
  #outcome: { readonly position: number; readonly used: Amounts } | undefined

  constructor(call: MeteredCall, corrections: Corrections) {
    this.#call = call
    this.#corrections = corrections
    this.#counted = call.granted
    this.#awaitsOutcome = call.address.portable !== undefined
  }

  get isPaid(): boolean {
    return this.#reported.values().some((amount) => amount > 0)
  }

  get hasUnestimated(): boolean {
    return this.#unestimated.length > 0
  }

  get usage(): StepUsage | undefined {
    const { granted, grantedAt } = this.#call
    const amounts = this.#amounts
    if (this.#awaitsOutcome) return { used: amounts, granted, grantedAt, holdMs: this.#holdMs }
    // This copy is only for the record. Without one, the repeated errors of an outage need no entries.
    const used = amounts.filter(([resource, amount]) => amount > 0 || this.#reported.has(resource))
    const shown = used.slice(0, MAX_RESOURCES)
    return this.#state !== 'returned' && !used.some(([, amount]) => amount > 0)
      ? undefined
      : { used: shown, granted: shown, grantedAt: 0, holdMs: 0 }
  }

  /** Throws `ERR_CONFIG`. */
  add(amounts: UsedAmounts): void {
    const isLate = this.#state === 'failed' && !this.isPaid
    for (const [resource, amount] of checkArguments(() => usedAmounts(amounts))) {
      if (this.#reported.size === MAX_RESOURCES && !this.#reported.has(resource))
        throw wrongArgument(optionError('used', `a step can report up to ${MAX_RESOURCES} resources.`))
      this.#reported.set(resource, Math.min(MAX_AMOUNT, sum(this.#reported.get(resource) ?? 0, amount)))
    }
    this.#isLate ||= isLate && this.isPaid
    if (!this.#awaitsOutcome) this.#corrections.addSoon(this)
  }

  /** The function has ended, or has timed out. `now` is in ms since 1970. */
  end(result: Result, now: number): void {
    if (this.#state !== 'running') return
    this.#state = 'value' in result ? 'returned' : isRefusal(result.error) ? 'refused' : 'failed'
    if ('error' in result && this.#call.granted.length > 0 && isRateLimit(result.error)) {
      const transient = transientOf(result.error, now)
      if (transient) this.#retryAfter = Math.min(Math.ceil(transient.retryAfter ?? DEFAULT_HOLD_MS), MAX_RETRY_AFTER)
    }
    if (this.#call.hasUses) [this.#holdMs, this.#retryAfter] = [this.#retryAfter, 0]
    if (!this.#awaitsOutcome) this.#corrections.add(this)
  }

  recorded(position: number): void {
    if (this.#awaitsOutcome) this.#outcome = { position, used: this.#amounts }
  }

  /** The voters have the journal before the position `end`. Returns whether the call still waits for its outcome. */
  saved(end: number): boolean {
    if (this.#outcome === undefined || this.#outcome.position >= end) return this.#awaitsOutcome
    ;[this.#counted, this.#holdMs, this.#outcome] = [this.#outcome.used, 0, undefined]
    return (this.#awaitsOutcome = false)
  }

  /** The run stores no more outcomes. */
  runEnded(): void {
    if (this.#awaitsOutcome && this.#state !== 'running') this.#corrections.add(this)
    this.#awaitsOutcome = false
  }

  /**
   * The attempt fails, and this call's error is the last. Only then does a call without `uses` hold others, because a held
   * step throws nothing, and so would never reach a fallback in a `catch` block.
   */
  endedAttempt(): void {
    if (this.#retryAfter === 0) return
    ;[this.#holdMs, this.#retryAfter] = [this.#retryAfter, 0]
    this.#corrections.add(this)
  }

  /** The function is not called. */
  unused(): void {
    this.#state = 'refused'
    this.#awaitsOutcome = false
    this.#corrections.add(this)
  }

  takeCorrection(): Correction {
    const { address, key, grantedAt, provider, stem } = this.#call
    const [state, granted, holdMs, unestimated] = [this.#state, this.#counted, this.#holdMs, this.#unestimated]
    const used = (this.#counted = this.#amounts)
    const late = this.#isLate && { isLate: true }
    const outcome = this.#outcome && { unlessStored: this.#outcome.position }
    this.#holdMs = 0
    this.#isLate = false
    this.#outcome = undefined
    const more = {
      ...((state === 'running' || state === 'returned') && { state }),
      ...(provider !== undefined && { provider }),
      ...(unestimated.length > 0 && { stem, unestimated })
    }
    return { ...address, ...late, ...outcome, usage: { key, used, granted, grantedAt, holdMs, ...more } }
  }

  get #amounts(): Amounts {
    const { granted } = this.#call
    const assumed: Amounts = this.#state === 'refused' ? granted.map(([resource]) => [resource, 0]) : granted
    return [...new Map([...assumed, ...this.#reported])]
  }

  get #unestimated(): Amounts {
    return [...this.#reported].filter(([resource, amount]) => amount > 0 && !this.#call.estimated.includes(resource))
  }
}
