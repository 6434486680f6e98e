/** Delivers totally ordered messages to agents in sequence, by driving the hold-back queue. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { PROTOCOL as POINT_TO_POINT } from '../../../protocols/point-to-point/constants.ts'
import type { Clock } from '../../base/ports.ts'
import { Wakeup } from '../../base/wakeup.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { Deliver, Inbound } from '../../messaging/point-to-point/inbound.ts'
import { HoldBack, type HoldBackEffect } from './core/hold-back.ts'
import { SequencedInbound } from './sequenced-inbound.ts'
import { parseQueueKey, queueKeyOf } from './sequences.ts'

export interface SequencerEvent {
  kind: 'sequence-voided'
  /** The group that assigned the numbers. */
  group: string
  /** The receiving agent. */
  agent: string
  key: string
  /** The range that timed out. Late messages from it are resent with new numbers. */
  from: number
  to: number
}

export interface SequencerComponents {
  readonly clock: Clock
  readonly links: Pick<LinkTable, 'all' | 'limits'>
  readonly gapTimeout: number
  readonly deliver: Deliver
  emit(event: SequencerEvent): void
}

/** Two credit windows, as for causal order. */
const MAX_HELD_MESSAGES = 8_192
/** Each takes about 200 bytes. */
const MAX_SEQUENCES = 16_384

export class Sequencer {
  readonly #components: SequencerComponents
  readonly #machine: HoldBack<SequencedInbound>
  readonly #sink = { push: (effect: HoldBackEffect<SequencedInbound>) => this.#perform(effect) }
  readonly #wakeup: Wakeup
  #stopped: MeshError | undefined

  constructor(components: SequencerComponents) {
    this.#components = components
    this.#machine = new HoldBack({
      gapTimeout: components.gapTimeout,
      waiting: MAX_HELD_MESSAGES,
      sequences: MAX_SEQUENCES
    })
    const tick = (now: number) => this.#machine.tick(now, this.#sink, this.#arrivingSince(), this.#graceOf)
    this.#wakeup = new Wakeup(components.clock, () => this.#machine.wakeAt, tick)
  }

  /** The number of held messages. */
  get waiting(): number {
    return this.#machine.waiting
  }

  readonly deliver = (inbound: Inbound): void => {
    const { extra, attributes } = inbound.message as WireMessage
    if (extra?.sequence === undefined) this.#components.deliver(inbound)
    else if (this.#stopped !== undefined) inbound.refuse(this.#stopped)
    else {
      const { sequence: number, settled = 0 } = extra
      const sequence = queueKeyOf(attributes, extra)
      const placed = new SequencedInbound(inbound, { sequence, number, settled }, this.#ended)
      const before = this.#machine.waiting
      this.#machine.arrive(placed, this.#components.clock.monotonic(), this.#sink)
      if (this.#machine.waiting > before) placed.hold()
      this.#wakeup.arm()
    }
  }

  stop(): void {
    this.#wakeup.stop()
    this.#stopped = new MeshError('ERR_STOPPED', 'the node is stopped')
    for (const inbound of this.#machine.clear()) inbound.refuse(this.#stopped)
  }

  readonly #ended = (inbound: SequencedInbound, over: boolean): void => {
    if (this.#stopped !== undefined) return
    this.#machine.ended(inbound, over, this.#components.clock.monotonic(), this.#sink)
    this.#wakeup.arm()
  }

  /** A message to all instances cannot take a new number, so its gap outlasts the outage of a link that may hold it. */
  readonly #graceOf = ({ message }: SequencedInbound): number => {
    if ((message as WireMessage).extra?.series !== 'all') return 0
    const { links, clock, gapTimeout } = this.#components
    for (const { protocol, direction, suspendedUntil } of links.all()) {
      if (protocol === POINT_TO_POINT && direction === 'inbound' && clock.monotonic() - suspendedUntil < gapTimeout)
        return links.limits.resumeTimeout ?? 0
    }
    return 0
  }

  #arrivingSince(): number {
    let since = Number.POSITIVE_INFINITY
    for (const { protocol, direction, held, progress } of this.#components.links.all()) {
      if (protocol === POINT_TO_POINT && direction === 'inbound' && held > 0 && progress.isReceiving)
        since = Math.min(since, progress.frameBeganAt)
    }
    return since
  }

  #perform(effect: HoldBackEffect<SequencedInbound>): void {
    switch (effect.kind) {
      case 'deliver':
        this.#components.deliver(effect.item)
        break
      case 'refuse':
        effect.item.refuse(effect.reason === 'void' ? voided(effect.item) : full())
        break
      case 'void':
        this.#components.emit({
          kind: 'sequence-voided',
          ...parseQueueKey(effect.sequence),
          from: effect.from,
          to: effect.to
        })
        break
    }
  }
}

function voided({ number }: SequencedInbound): MeshError {
  return new MeshError('ERR_VOIDED', `Sequence number ${number} was skipped. The message needs a new number.`)
}

function full(): MeshError {
  return new MeshError('ERR_QUEUE_FULL', 'The total-order queue is full or already holds this message.')
}
