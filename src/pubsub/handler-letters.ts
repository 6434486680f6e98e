/** Stores the publications that a subscription's handler gives up as dead letters, and replays them. */

import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import type { MeshError } from '../../protocols/errors.ts'
import { MAX_REASON_LENGTH } from '../../protocols/replicated-topics/constants.ts'
import type { LetterReader } from '../delivery/sender/dead-letters/dead-letter-record.ts'
import type { SubscribeOptions } from './common/types.ts'
import { replayTo } from './queue/queue-letters.ts'
import type { ReplicatedWay } from './replicated/replicated-way.ts'
import type { FailedPublication } from './subscription/handler-loop.ts'
import type { OpenSubscription } from './subscription/open-subscription.ts'
import { ReliableSubscription } from './subscription/reliable-subscription.ts'
import type { WayContext } from './way.ts'

export interface HandlerLettersComponents
  extends Pick<WayContext, 'limits' | 'clock' | 'emit' | 'deadLetter' | 'deadGap'> {
  readonly groups: Pick<ReplicatedWay, 'keepLetter'>
}

/** The topics group keeps a letter if it keeps both the publication and the reader's position. This node keeps the others. */
export class HandlerLetters {
  readonly #c: HandlerLettersComponents
  /** The open subscriptions that have a handler, by pattern and agent, and then by name or number. */
  readonly #readers = new Map<string, Map<string | number, OpenSubscription>>()

  constructor(components: HandlerLettersComponents) {
    this.#c = components
  }

  attach(subscription: OpenSubscription, { queue, name, durable }: SubscribeOptions): void {
    const { owner: agent, pattern, signal } = subscription
    // The lowest free number is the same after a restart, if the program subscribes in the same order.
    const key = `${pattern} ${agent}`
    const readers = this.#readers.get(key) ?? new Map()
    let number = 0
    while (readers.has(number)) number++
    const reader = queue === undefined ? { agent, pattern, subscription: name ?? number } : { agent: queue }
    if (queue === undefined) {
      this.#readers.set(key, readers.set(name ?? number, subscription))
      signal.addEventListener('abort', () => {
        if (readers.get(name ?? number) === subscription) readers.delete(name ?? number)
        if (readers.size === 0 && this.#readers.get(key) === readers) this.#readers.delete(key)
      })
    }
    // A named subscription keeps its position, and therefore its id, when its pattern changes.
    const own = name === undefined ? [agent, pattern, number] : [agent, name, durable]
    subscription.policy = {
      id: JSON.stringify(queue === undefined ? own : [queue]),
      maxRetries: this.#c.limits.queue.maxRetries,
      giveUp: (...failure) => this.#keep(subscription, reader, ...failure),
      keepGap: async (error) => this.#c.deadGap?.(reader, pattern, error)
    }
  }

  async #keep(
    subscription: OpenSubscription,
    reader: LetterReader,
    { bytes, cursor }: FailedPublication,
    error: MeshError,
    attempts: number
  ): Promise<boolean> {
    const { groups, deadLetter, emit } = this.#c
    const { code, message } = error
    const reason = message.slice(0, MAX_REASON_LENGTH).toWellFormed()
    const id = cursor && (await groups.keepLetter(subscription, cursor, { code, reason, attempts }))
    if (id !== undefined) emit({ kind: 'dead-letter', id, agent: reader.agent, code, message, attempts, kept: true })
    else if (subscription.signal.aborted) return false
    else await deadLetter?.(reader, bytes, error, attempts)
    return true
  }

  /** Resolves once the subscription's handler has processed the publication. */
  async replay(reader: LetterReader, message: WireMessage): Promise<void> {
    const subscription = this.#readers.get(`${reader.pattern} ${reader.agent}`)?.get(reader.subscription!)
    const ended = new AbortController()
    await replayTo(reader, message, this.#c.clock.now(), (publisher, topic, bytes, settled) => {
      if (!(subscription instanceof ReliableSubscription)) return settled('dropped')
      subscription.signal.addEventListener('abort', () => settled('closed'), { signal: ended.signal })
      subscription.replay(publisher, topic, bytes, settled)
    }).finally(() => ended.abort())
  }
}
