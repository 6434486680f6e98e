/** Asks the leader for the estimates of one run's steps. */

import { NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import type { AcquireReply, Estimate } from '../../../protocols/replicated-jobs/limits.ts'
import type { Random } from '../../base/core/machine.ts'
import { abortable } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { CallInterest } from '../../messaging/call-interest.ts'
import type { Waiter } from './job-waits.ts'
import type { OpenCall } from './step-scope.ts'

/** How often a step that waits on its worker asks again, in case the leader's call was lost. */
const POLL_MS = 3_000

export type AskedEstimate = Estimate & { readonly isNested: boolean }

export interface StepQuotaComponents {
  readonly clock: Clock
  readonly random: Random
  acquire(estimate: AskedEstimate, signal: AbortSignal): Promise<AcquireReply>
  /** Waits like a sleep, so the job may be parked meanwhile unless it `stays`. */
  wait(call: OpenCall, waiter: Waiter, end: Promise<void>, stays: boolean): Promise<void>
}

export class StepQuota {
  readonly #components: StepQuotaComponents
  /** Wakes the steps that are asking or waiting, by key. */
  readonly #asking = new Map<string, () => void>()

  constructor(components: StepQuotaComponents) {
    this.#components = components
  }

  /** If the step has to wait, it resolves with that answer once the step should ask again. */
  async ask(call: OpenCall, key: string): Promise<AcquireReply> {
    const { clock, random, acquire, wait } = this.#components
    const { name, uses = [] } = call.step
    const { signal } = call.controller
    const isNested = call.isWithinEstimate
    const woken = Promise.withResolvers<void>()
    let timer: Timer | undefined
    // The invitation may overtake the answer.
    this.#asking.set(key, woken.resolve)
    try {
      const reply = await abortable(
        acquire({ key, nonce: Math.floor(random() * 2 ** 52), uses, isNested }, signal),
        signal
      )
      if (reply.status !== 'wait') return reply
      const waiter = { name, names: [], dueAt: NEVER, interest: new CallInterest(), isQuota: true }
      waiter.interest.hold()
      timer = clock.after(reply.pollMs ?? POLL_MS, woken.resolve)
      await wait(call, waiter, woken.promise, reply.stays)
      return reply
    } finally {
      timer?.cancel()
      this.#asking.delete(key)
    }
  }

  askAgain(): void {
    for (const wake of this.#asking.values()) wake()
  }

  /** The leader has room for the step with this key. */
  invited(key: string): void {
    this.#asking.get(key)?.()
  }
}
