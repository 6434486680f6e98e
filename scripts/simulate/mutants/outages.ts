/** Mutants of the rules that let jobs wait out transient errors. */

import type { Mutant } from './types.ts'

const OUTAGES = { guarantee: 'jobs outlast an outage', scenario: 'outages' } as const
const POLICY = { ...OUTAGES, file: 'src/delivery/core/failure-policy.ts' } as const

export const outages: readonly Mutant[] = [
  {
    ...POLICY,
    name: 'a transient error costs a retry',
    soon: true,
    find: 'if (wait !== undefined) return wait',
    replace: ''
  },
  {
    ...POLICY,
    name: 'a retry ignores Retry-After',
    find: 'const least = mayWait ? retryAfter : 0',
    replace: 'const least = 0'
  },
  {
    ...POLICY,
    name: 'a stored step does not restore the retries',
    find: 'steps > this.steps && Boolean(retryFor)',
    replace: 'false'
  },
  {
    ...POLICY,
    name: 'a transient error counts against its worker like any other',
    find: 'this.lastOn = wait !== undefined || hasAdvanced ? worker : this.outage && this.lastOn',
    replace: 'if (wait !== undefined && worker !== undefined) this.avoid(worker)'
  },
  {
    ...OUTAGES,
    name: 'the delay after transient errors doubles without a limit',
    file: 'src/base/core/retry.ts',
    find: 'Math.max(TRANSIENT_RETRY_MAX, retryDelay)',
    replace: 'MAX_RETRY_AFTER'
  },
  {
    ...OUTAGES,
    name: 'a network failure behind a cause is not recognised',
    file: 'src/delivery/transient-error.ts',
    find: 'const causes = causesOf(one, ',
    replace: 'const causes = causesOf({}, '
  },
  {
    ...OUTAGES,
    name: 'the probes of a failing pool are not spaced',
    file: 'src/routing/core/failure-streak.ts',
    find: 'now < this.#nextProbeAt',
    replace: 'false'
  },
  {
    ...OUTAGES,
    name: 'a recovered pool is released at once',
    file: 'src/delivery/sender/pools/held-items.ts',
    find: 'items.count() <= hold.batch',
    replace: 'true'
  }
]
