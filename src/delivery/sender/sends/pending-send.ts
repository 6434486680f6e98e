/** The sender's state for an acknowledged message. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { IntrusiveSetMember } from '../../../base/core/collections/intrusive-set.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Mark } from '../../../causality/core/destination.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'
import { reportOn } from '../../../messaging/transmission.ts'
import type { RefusedHosts } from '../../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Member } from '../../../routing/core/target-group.ts'
import { Charges } from '../../core/failure-policy.ts'
import type { OutboxEntry } from '../../core/outbox.ts'
import type { WorkerLoss } from '../../core/worker-loss.ts'
import type { WaitingItem } from '../pools/waiting-item.ts'
import type { Attempt } from './attempt.ts'

/** What earlier attempts of a message have left behind. Most messages never need it. */
export class Setbacks {
  readonly charges: Charges
  /** The error of the last attempt. */
  error: unknown
  /** The worker of the last attempt that failed. */
  member: Member | undefined
  /** The nodes that shed it since the last backoff. */
  refusals: RefusedHosts | undefined
  /** The nodes whose contract has rejected its data, once for each rejection. */
  rejectedBy: string[] | undefined
  loss: WorkerLoss | undefined
  /** Consecutive attempts that no handler has answered. They set the backoff. */
  misses = 0

  constructor(charges: Charges = new Charges()) {
    this.charges = charges
  }
}

/** `Outbox` owns the fields of `OutboxEntry`, `AttemptSender` owns `mark`, and `AttemptRunner` owns the rest. */
export abstract class PendingSend implements OutboxEntry, IntrusiveSetMember, WaitingItem {
  readonly template: Template
  readonly constraints: RouteConstraints | undefined
  readonly expires: number
  /** Undefined while the payload is only on disk. */
  draft: Draft | undefined
  state: OutboxEntry['state'] = 'ready'
  attempts = 0
  at = 0
  slot = -1
  setIndex = -1
  ticket = 0
  since = 0
  /** The pool has accepted it, so it waits for a worker instead of failing like a call to an unknown name. */
  accepted = false
  cancelled = false
  /** It may run although its pool is failing. */
  isProbe = false
  /** Its pool has recovered, and it need not wait behind the items that are still held. */
  isReleased = false
  /** The current or last transmission. */
  attempt: Attempt<this> | undefined
  setbacks: Setbacks | undefined
  /** Its position in causal order, once sent to another node. */
  mark: Mark | undefined

  constructor(template: Template, draft: Draft, constraints: RouteConstraints | undefined, expires: number) {
    this.template = template
    this.draft = draft
    this.constraints = constraints
    this.expires = expires
  }

  /** These two are its `Party`. */
  declare readonly tenant?: string
  declare readonly isResumed?: boolean

  /** Its run ends to wait, after calls that have all worked. For its party, that is a success. */
  declare readonly hasEndedTurn?: boolean

  /** A call of an earlier run has reported a use after that run had failed. */
  declare readonly wasPaid?: boolean

  /** Its run will not repeat the work that has failed. It is not held, and says nothing about the pool's health. */
  declare readonly skipsRetry?: boolean

  /** The messages before it may be waiting for it, so it must not queue behind them on a link. */
  get overtakes(): boolean {
    return false
  }

  abstract get id(): string

  /** The attempts before the open one. */
  get runs(): number {
    return this.attempts - 1
  }

  get gone(): boolean {
    return this.state === 'settled'
  }

  get wanted(): RouteConstraints | undefined {
    return this.constraints
  }

  get failedOn(): readonly string[] | undefined {
    if (this.setbacks === undefined) return undefined
    const { charges, refusals, rejectedBy: failedOn = charges.failedOn } = this.setbacks
    return refusals === undefined ? failedOn : [...failedOn, ...refusals.peers]
  }

  get lastOn(): string | undefined {
    return this.setbacks?.charges.lastOn
  }

  /** The worker of the last attempt, which this node need not have made. */
  get lastWorker(): string | undefined {
    return undefined
  }

  /** The ms until it expires. */
  timeLeft(clock: Clock): number {
    return this.expires - clock.monotonic()
  }

  /** Increases in the order of submission. */
  get position(): number {
    return this.ticket
  }

  /**
   * Whether it waits while its pool is failing. A caller awaits a message that is not durable, and a message in total
   * order would hold up those of other senders.
   */
  get mayBeHeld(): boolean {
    return this.template.durable && this.template.group === undefined && !this.isProbe && !this.skipsRetry
  }

  /** A node that may have handled it and would recognise a copy. */
  get formerPeer(): string | undefined {
    return undefined
  }

  /** The error for a caller whose timeout has passed while the message travels. */
  stillTravelling(timeout: number | undefined): MeshError | undefined {
    const transmission = this.attempt?.transmission
    const report = transmission && reportOn(transmission)
    if (report === undefined) return undefined
    const summary = `The message to "${this.template.name}" was not delivered within ${timeout} ms.`
    const message = `${summary} ${report.text} It is still being sent. Omit "timeout" to wait for it.`
    return new MeshError('ERR_TIMEOUT', message, { details: { timeout, ...report.details } })
  }

  /** The setbacks, created at first use. */
  get history(): Setbacks {
    return (this.setbacks ??= new Setbacks())
  }
}
