/** Recognises a message that a sender repeats because it has lost contact with this node. */

import { describeThrown, MeshError, propertyOf } from '../../../protocols/errors.ts'
import { BoundedMap, BoundedSet } from '../../base/core/collections/bounded-map.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { RunOwner } from '../work-item.ts'
import type { ReceiveContext } from './context.ts'

/** A shorter run is cheap to repeat, and too frequent to remember. */
const MIN_REMEMBERED_RUN_MS = 50
const MAX_REMEMBERED = 4_096
/** The index of running handlers is dropped after this many runs without a lookup. */
const INDEX_LIFETIME = 1_024

/**
 * A repeated message adopts the run of its earlier copy instead of starting another. It also avoids the local instances
 * that have failed it, which its sender cannot tell apart. Only repeated messages cause a lookup.
 */
export class RunHistory {
  /** See `LoadShedder.lapseSince`. */
  lapseSince: ((since: number | undefined, timeout: number) => number | undefined) | undefined
  readonly #running: () => ReceiveContext[]
  readonly #handled = new BoundedSet<string>(MAX_REMEMBERED)
  readonly #failedBy = new BoundedMap<string, RunOwner[]>(MAX_REMEMBERED)
  /** The failures that their senders have missed. */
  readonly #missed = new BoundedMap<string, unknown>(MAX_REMEMBERED)
  #index: Map<string, ReceiveContext> | undefined
  #indexRunsLeft = 0

  constructor(running: () => ReceiveContext[]) {
    this.#running = running
  }

  started(context: ReceiveContext): void {
    if (this.#index === undefined) return
    if (--this.#indexRunsLeft > 0) this.#index.set(keyOf(context.inbound), context)
    else this.#index = undefined
  }

  /** The handler has returned after `ms`. */
  ended(context: ReceiveContext, ms: number): void {
    if (this.#index?.get(keyOf(context.inbound)) === context) this.#index.delete(keyOf(context.inbound))
    const worthKeeping = ms >= MIN_REMEMBERED_RUN_MS && context.inbound.lease !== undefined
    if (worthKeeping && context.handled) this.#handled.add(keyOf(context.inbound))
  }

  /**
   * The handler has refused a message from another node. If it also blocked the event loop, the sender has stopped
   * waiting, and would repeat the message for free. The next copy therefore gets this answer. Without `startedAt`, the
   * handler was synchronous, so only a block that has just ended can be its own.
   */
  refused(context: ReceiveContext, startedAt: number | undefined): void {
    const { inbound, current, refusal, failed } = context
    if (inbound.timeout === undefined || inbound.job !== undefined || inbound !== current) return
    const ms = this.lapseSince?.(startedAt, inbound.timeout)
    if (ms === undefined || context.signal.aborted) return
    const message = `The event loop was blocked for ${ms} ms, and then the handler failed: ${describeThrown(refusal)}`
    if (propertyOf(refusal, 'code') === 'ERR_TERMINATED' && !failed) this.#missed.set(keyOf(inbound), refusal)
    else if (failed) this.#missed.set(keyOf(inbound), new MeshError('ERR_HANDLER', message))
  }

  /** Returns whether an earlier run answers the message. */
  adopt(inbound: Inbound): boolean {
    if (inbound.attempt === 1 || inbound.lease === undefined || inbound.job !== undefined) return false
    const key = keyOf(inbound)
    const missed = this.#missed.get(key)
    if (this.#missed.delete(key)) {
      inbound.refuse(missed)
      return true
    }
    this.#index ??= new Map(this.#running().map((context) => [keyOf(context.inbound), context]))
    this.#indexRunsLeft = INDEX_LIFETIME
    const run = this.#index.get(key)
    if (!this.#handled.has(key) && run?.handled !== true) return run?.adopt(inbound) === true
    inbound.done()
    return true
  }

  failed(inbound: Inbound, owner: RunOwner): void {
    const key = keyOf(inbound)
    this.#failedBy.set(key, [...new Set(this.#failedBy.get(key)).add(owner)])
  }

  /** The local handlers that have failed the message. */
  failedBy(inbound: Inbound): readonly RunOwner[] {
    return (inbound.attempt > 1 && this.#failedBy.size > 0 && this.#failedBy.get(keyOf(inbound))) || []
  }
}

/** The time tells apart two messages with the same caller-supplied id, and the instance the copies of one message. */
function keyOf({ peer, target, instance, message }: Inbound): string {
  return [peer, target, instance, message.source, message.id, message.time].join('\0')
}
