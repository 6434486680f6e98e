/** Records what one call of a step's function uses. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_AMOUNT, MAX_RESOURCES } from '../../../protocols/replicated-jobs/constants.ts'
import type { Amounts, StepUsage } from '../../../protocols/replicated-jobs/limits.ts'
import { optionError } from '../../base/core/option-errors.ts'
import { MAX_RETRY_AFTER } from '../../base/core/retry.ts'
import { isClientError, isRateLimit, transientOf } from '../../delivery/transient-error.ts'
import { usedAmounts } from '../../messaging/options/terms.ts'
import type { UsedAmounts } from '../../messaging/step.ts'
import { checkArguments, wrongArgument } from '../../messaging/wrong-argument.ts'
import { sum } from '../core/rate-window.ts'

/** How long a rate limit without `Retry-After` holds its resources. */
const DEFAULT_HOLD_MS = 1_000

export class StepMeter {
  readonly #granted: Amounts
  readonly #grantedAt: number
  readonly #used = new Map<string, number>()

  /** `grantedAt` is by the leader's clock. */
  constructor(granted: Amounts, grantedAt: number) {
    this.#granted = granted
    this.#grantedAt = grantedAt
  }

  /** Throws `ERR_CONFIG`. */
  add(amounts: UsedAmounts): void {
    for (const [resource, amount] of checkArguments(() => usedAmounts(amounts))) {
      if (this.#used.size === MAX_RESOURCES && !this.#used.has(resource))
        throw wrongArgument(optionError('used', `a step can report up to ${MAX_RESOURCES} resources.`))
      this.#used.set(resource, Math.min(MAX_AMOUNT, sum(this.#used.get(resource) ?? 0, amount)))
    }
  }

  /** The function has returned. An estimate counts unless it was corrected. */
  returned(): StepUsage {
    return this.#usage([...new Map([...this.#granted, ...this.#used])], 0)
  }

  /** The function has thrown. `now` is in ms since 1970. */
  threw(error: unknown, now: number): StepUsage {
    const transient = transientOf(error, now)
    const { retryAfter = DEFAULT_HOLD_MS } = transient ?? {}
    const holds = transient !== undefined && isRateLimit(error) && this.#granted.length > 0
    // A call that has timed out may still be paid for, and one that its provider has refused is not.
    const hasTimedOut = error instanceof MeshError && error.code === 'ERR_TIMEOUT'
    const isRefused = transient === undefined && isClientError(error)
    const assumed: Amounts = hasTimedOut
      ? this.#granted
      : isRefused
        ? this.#granted.map(([resource]) => [resource, 0])
        : []
    return this.#usage(
      [...new Map([...assumed, ...this.#used])],
      holds ? Math.min(Math.ceil(retryAfter), MAX_RETRY_AFTER) : 0
    )
  }

  #usage(used: Amounts, holdMs: number): StepUsage {
    return { used, granted: this.#granted, grantedAt: this.#grantedAt, holdMs }
  }
}
