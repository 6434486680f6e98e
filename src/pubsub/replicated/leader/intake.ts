/** Admits and stores publications. */

import { type Head, joinedLength } from '../../../../protocols/envelope/header/head.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../../../protocols/errors.ts'
import { malformed } from '../../../../protocols/paged-groups/fields.ts'
import { BatchWriter, readSplitBatch } from '../../../../protocols/publish-subscribe/batch.ts'
import { MAX_CONSUMERS, MAX_FINGERPRINTS, MAX_ITEMS } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  BatchSection,
  PublishReply,
  QueuePattern,
  Section,
  TopicSpan
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { validatePattern, validateTopic } from '../../../base/core/topic.ts'
import { matches } from '../../../base/core/topic-pattern.ts'
import { canonicalData } from '../../../delivery/sender/ids/canonical-data.ts'
import { digestOf } from '../../../delivery/sender/ids/digest.ts'
import { agentOf, isForeign, originOf } from '../../../messaging/source.ts'
import { fairCuts } from '../../core/fair-cuts.ts'
import { producerKey } from '../core/topic-log.ts'
import { TABLE_FULL } from './positions.ts'
import { hasPlace, reserve } from './reservations.ts'
import type { Term } from './types.ts'

interface Offered {
  readonly topic: string
  readonly head: Head | undefined
  /** What follows `head`. */
  readonly bytes: Uint8Array
  fingerprint: string | undefined
  /** The agent that pays for the fingerprint. */
  author?: string
  refusal: RemoteErrorShape | undefined
  isCopy: boolean
  /** The stored publication that it repeats. The table may forget that while the call is committed. */
  original?: number | undefined
}

interface Origin extends Pick<BatchSection, 'publisher' | 'session' | 'serial'> {
  /** Set for a replayed dead letter. */
  readonly queue?: string
  /** The queue groups that the publisher knows for these topics. */
  readonly queues?: readonly QueuePattern[] | undefined
}

interface Refusal extends Required<Pick<PublishReply, 'again' | 'later'>> {
  errorOf(index: number): MeshError
}

const LOST = 'An equal publication was being stored, and that has failed. Publish it again.'

/** Ids are forgotten once there are this many, so that a pass over all of them is rare. */
const FORGET_AT = MAX_FINGERPRINTS + MAX_FINGERPRINTS / 16

/** The table drops a repeated call. A repeated publication in another call is dropped here, before it is proposed. */
export class Intake {
  readonly #term: Term
  /** The fingerprints that are proposed but not applied. */
  readonly #proposed = new Set<string>()
  /** The serial of each producer's call that is proposed but not applied. */
  readonly #serials = new Map<string, number>()
  /** The author of each fingerprint that this leader has added, oldest first. Inherited ones expire by their age. */
  readonly #authors = new BoundedMap<string, string>(2 * MAX_FINGERPRINTS)

  constructor(term: Term) {
    this.#term = term
  }

  /** `alongside` is called only if something is stored, and returns further sections for the same command. */
  async publish(origin: Origin, body: Uint8Array, alongside = (): Section[] => []): Promise<PublishReply> {
    const offered = this.#read(origin, body)
    const { log } = this.#term.state.table
    const producer = producerKey(origin.publisher, origin.session)
    const isRepeated = origin.serial === (this.#serials.get(producer) ?? log.producers.get(producer)?.serial)
    const unplaced = this.#unplaced(origin.queues ?? [], offered)
    const refused = isRepeated ? undefined : (this.#refusal(offered, body.length) ?? this.#noRoomFor(unplaced, offered))
    if (refused !== undefined) await this.#refuse(offered, refused.errorOf)
    // A peer that may publish nothing must not write to the log, or displace the sessions of other publishers.
    if (refused !== undefined || offered.every((one) => one.refusal !== undefined)) {
      const { again = [], later = [] } = refused ?? {}
      return { first: log.head + 1, exceptions: this.#exceptions(offered, log.head + 1), again, later }
    }
    const section = this.#sectionOf(origin, offered, body)
    this.#serials.set(producer, origin.serial)
    try {
      await this.#term.commit(
        ...(isRepeated ? [] : unplaced.flatMap(reserve)),
        section,
        ...this.#forgotten(),
        ...alongside()
      )
    } finally {
      if (this.#serials.get(producer) === origin.serial) this.#serials.delete(producer)
      for (const [, fingerprint] of section.fingerprints) this.#proposed.delete(fingerprint)
    }
    const { serial, first } = log.producers.get(producer) ?? {}
    if (serial !== origin.serial || first === undefined)
      throw new MeshError('ERR_ABORTED', 'A later call of this publisher has overtaken this one.')
    const reply = { first, exceptions: this.#exceptions(offered, first) }
    return origin.queue === undefined ? reply : { ...reply, isRead: this.#reads(origin.queue, offered, first) }
  }

  /** The queue groups that need a reservation. A publisher can cause one only with a topic that it may publish to. */
  #unplaced(queues: readonly QueuePattern[], offered: readonly Offered[]): QueuePattern[] {
    const missing = queues.filter((one) => !hasPlace(this.#term.state.table, one))
    if (missing.length === 0) return missing
    const topics = new Set(offered.flatMap(({ topic, refusal }) => (refusal ? [] : topic)))
    for (const [, pattern] of missing) validatePattern(pattern)
    return missing.filter(([, pattern]) => topics.values().some((topic) => matches(pattern, topic)))
  }

  #noRoomFor(unplaced: readonly QueuePattern[], offered: readonly Offered[]): Refusal | undefined {
    const [first] = unplaced
    if (first === undefined || this.#term.state.table.consumers.size + unplaced.length <= MAX_CONSUMERS)
      return undefined
    const isWanted = (at: number): boolean => unplaced.some(([, pattern]) => matches(pattern, offered[at]!.topic))
    const error = new MeshError('ERR_OVERLOADED', `Queue group "${first[0]}" cannot get a position. ${TABLE_FULL}`)
    return { errorOf: () => error, again: [...offered.keys()].filter((at) => !isWanted(at)), later: [] }
  }

  /** A call is refused as a whole, so that a repeat of it cannot be stored with other publications than the first attempt. */
  #refusal(offered: readonly Offered[], bytes: number): Refusal | undefined {
    const ofTopic = this.#term.fullLog.refusals()
    const waits = ofTopic ? offered.map(({ topic, refusal }) => (refusal ? undefined : ofTopic(topic))) : []
    const full = waits.find(Boolean)
    if (full !== undefined) {
      const later = waits.flatMap((wait, at) => (wait ? [[at, wait.pattern] as const] : []))
      return {
        errorOf: (at) => (waits[at] ?? full).error,
        again: [...offered.keys()].filter((at) => !waits[at]),
        later
      }
    }
    const error = this.#term.refusal(bytes)
    const again = error ? this.#fittingReserve(offered) : []
    return error && again.length < offered.length ? { errorOf: () => error, again, later: [] } : undefined
  }

  /** The indexes of the publications that may use the reserve of full disks. Their topics have not filled them. */
  #fittingReserve(offered: readonly Offered[]): number[] {
    const { state, reserveLeft, refusal } = this.#term
    const left = reserveLeft()
    const light = [...offered.keys()].filter((at) => state.usage.chargeOf(offered[at]!.topic) <= left)
    const bytes = light.reduce((sum, at) => sum + joinedLength(offered[at]!.head, offered[at]!.bytes), 0)
    return light.length > 0 && refusal(bytes, () => 0) === undefined ? light : []
  }

  /** Beyond the limit, the agents with the most ids lose their oldest. */
  #forgotten(): Section[] {
    const [authors, { log }] = [this.#authors, this.#term.state.table]
    const hasExpired = (fingerprint: string): boolean =>
      !log.fingerprints.has(fingerprint) && !this.#proposed.has(fingerprint)
    for (const oldest of authors.keys()) {
      if (!hasExpired(oldest)) break
      authors.delete(oldest)
    }
    if (authors.size < FORGET_AT) return []
    const counts = new Map<string, number>()
    for (const [fingerprint, author] of authors) {
      if (hasExpired(fingerprint)) authors.delete(fingerprint)
      else counts.set(author, (counts.get(author) ?? 0) + 1)
    }
    const cuts = fairCuts([...counts], authors.size - MAX_FINGERPRINTS)
    const fingerprints: string[] = []
    for (const [fingerprint, author] of authors) {
      if (!cuts.get(author) || this.#proposed.has(fingerprint)) continue
      cuts.set(author, cuts.get(author)! - 1)
      authors.delete(fingerprint)
      fingerprints.push(fingerprint)
    }
    return [{ kind: 'forget', fingerprints }]
  }

  /** Refuses all but the repeats of stored publications. Only the current leader knows that a call is not stored. */
  async #refuse(offered: readonly Offered[], errorOf: Refusal['errorOf']): Promise<void> {
    const { state, logTime, confirm } = this.#term
    await confirm()
    for (const [at, one] of offered.entries()) {
      if (one.fingerprint !== undefined) one.original = state.table.log.originalOf(one.fingerprint, logTime())
      if (one.original === undefined) one.refusal ??= toRemoteShape(errorOf(at))
    }
  }

  #read({ publisher, queue }: Origin, body: Uint8Array): Offered[] {
    const offered: Offered[] = []
    readSplitBatch(body, (topic, bytes, stamp, head) => {
      if (topic !== offered.at(-1)?.topic) validateTopic(topic)
      const one: Offered = { topic, head, bytes, fingerprint: undefined, refusal: undefined, isCopy: false }
      if (offered.push(one) > MAX_ITEMS) throw malformed(`at most ${MAX_ITEMS} publications`)
      try {
        const message = this.#check(publisher, one, queue !== undefined)
        if (stamp.length === 0 || queue !== undefined) return
        one.fingerprint = fingerprintOf(topic, message)
        one.author = agentOf(message.source)
      } catch (error) {
        one.refusal = toRemoteShape(error)
      }
    })
    return offered
  }

  /** Readers trust what the group has committed, so everything that they would refuse is refused here. */
  #check(publisher: string, { topic, head, bytes }: Offered, isReplay: boolean): WireMessage {
    const { codec, admission, limits } = this.#term
    const size = joinedLength(head, bytes)
    if (size > limits.messageBytes) {
      const problem = `The publication has ${size} bytes, more than the voters' limits.messageBytes.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', problem)
    }
    const message = codec.header(bytes, publisher, head) as WireMessage
    const refusal = codec.refusal(bytes, publisher, head)
    if (refusal !== undefined) throw refusal
    if (message.routing?.topic !== topic) throw malformed('the topic of the batch in the message')
    if (admission[isReplay ? 'mayDeliverCommitted' : 'mayDeliver'](publisher, topic, bytes, head)) return message
    throw new MeshError(
      'ERR_FORBIDDEN',
      `The voters' access rules do not allow ${message.source} to publish to "${topic}".`
    )
  }

  #sectionOf({ queue, queues: _, ...origin }: Origin, offered: readonly Offered[], body: Uint8Array): BatchSection {
    const { log } = this.#term.state.table
    const now = this.#term.logTime()
    const spans = new Map<string, TopicSpan>()
    const fingerprints: [number, string][] = []
    const taken: Offered[] = []
    for (const one of offered) {
      const { topic, fingerprint } = one
      one.original = fingerprint === undefined ? undefined : log.originalOf(fingerprint, now)
      one.isCopy = fingerprint !== undefined && (one.original !== undefined || this.#proposed.has(fingerprint))
      if (one.isCopy || one.refusal !== undefined) continue
      const key = queue === undefined ? topic : `${topic} ${queue}`
      const index = taken.push(one) - 1
      spans.set(key, { key, last: index, count: (spans.get(key)?.count ?? 0) + 1 })
      if (fingerprint === undefined) continue
      this.#proposed.add(fingerprint)
      this.#authors.touch(fingerprint, one.author!)
      fingerprints.push([index, fingerprint])
    }
    const batch = taken.length === offered.length ? body : batchOf(taken)
    return { kind: 'batch', ...origin, spans: [...spans.values()], fingerprints, batch }
  }

  /** It reads the table, not what this attempt proposed, because an earlier attempt of the call may be the stored one. */
  #exceptions(offered: readonly Offered[], first: number): PublishReply['exceptions'] {
    const { fingerprints } = this.#term.state.table.log
    const exceptions: [number, number | RemoteErrorShape][] = []
    for (const [index, { fingerprint, refusal, isCopy, original }] of offered.entries()) {
      const sequence = original ?? (fingerprint === undefined ? undefined : fingerprints.get(fingerprint)?.sequence)
      if (refusal !== undefined) exceptions.push([index, refusal])
      else if (sequence === undefined && isCopy)
        exceptions.push([index, toRemoteShape(new MeshError('ERR_PROPOSAL_LOST', LOST))])
      else if (sequence !== undefined && sequence !== first + index - exceptions.length)
        exceptions.push([index, sequence])
    }
    return exceptions
  }

  /** Whether a position of the queue group will read the batch at `first`. */
  #reads(queue: string, offered: readonly Offered[], first: number): boolean {
    const positions = [...(this.#term.state.table.queues.get(queue) ?? [])]
    return positions.some((one) => one.start < first && offered.some(({ topic }) => matches(one.pattern, topic)))
  }
}

function batchOf(publications: readonly Offered[]): Uint8Array {
  const batch = new BatchWriter({ compact: true })
  for (const { topic, head, bytes } of publications) batch.add(topic, bytes, undefined, head)
  return batch.finish()
}

/** It leaves out the peer ID, which changes with each start. Other data under the same id is another publication. */
function fingerprintOf(topic: string, message: WireMessage): string {
  const { source } = message
  // The ids of an external client's CloudEvents are unique only within their own source.
  const author = isForeign(source) ? [agentOf(source), originOf(source)] : agentOf(source)
  const names = Buffer.from(JSON.stringify([author, topic, message.type, message.id]))
  return digestOf(Buffer.concat([names, canonicalData(message.outgoing()).data])).toString('latin1')
}
