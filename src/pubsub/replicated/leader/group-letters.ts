/** Keeps the dead letters of all queue groups and subscriptions in the topic table, and serves the calls about them. */

import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { BatchWriter } from '../../../../protocols/publish-subscribe/codec.ts'
import { LETTERS, MAX_LETTER_BYTES } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  EntryChange,
  LettersReply,
  Section,
  SettleReply,
  StoredPublication
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { matches } from '../../../base/core/topic-pattern.ts'
import {
  type DeadLetterHeader,
  decodeDeadLetter,
  encodeDeadLetter,
  type LetterRecord
} from '../../../delivery/sender/dead-letters/dead-letter-record.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import { encodeReplay } from '../../queue/queue-letters.ts'
import { selectorOf } from '../core/topic-log.ts'
import type { Consumer } from '../core/topic-table.ts'
import type { Intake } from './intake.ts'
import { LetterIndex } from './letter-index.ts'
import { type Ownership, ownershipOf } from './position-owners.ts'
import { agentOf, replayNameOf } from './positions.ts'
import type { LetterFailure, Term } from './types.ts'

/** A reply ends with the letter that takes it past one of these. */
const MAX_REPLY = { letters: 512, bytes: 2 ** 20 }

const HOLDER = { consumer: LETTERS, member: 'leader' } as const
const ATTACH = { ...HOLDER, kind: 'attach', name: '', pattern: '', queue: '', durable: true, after: undefined } as const

/**
 * The letters are the entries of one consumer, which the table stores without reading them.
 *
 * Invariant: a publication becomes a letter, and a letter a publication, in one command.
 */
export class GroupLetters {
  readonly #term: Term
  readonly #intake: Intake
  readonly #decoder = new StandaloneDecoder()
  /** Includes the changes that are not committed yet. If one of them fails, the leadership ends. */
  readonly #index: LetterIndex
  /** The numbers of the letters that `keep` has added, so that a repeated call adds none. */
  readonly #kept = new BoundedMap<string, number>(MAX_REPLY.letters)

  constructor(term: Term, intake: Intake) {
    const { letters, messageBytes } = term.limits
    this.#term = term
    this.#intake = intake
    this.#index = new LetterIndex({ letters, bytes: Math.max(MAX_LETTER_BYTES, 4 * messageBytes) })
    for (const bytes of this.#entries?.values() ?? []) this.#index.add(this.#decode(bytes).head, bytes.length)
  }

  get #entries(): ReadonlyMap<string, Uint8Array> | undefined {
    return this.#term.state.table.letters?.entries
  }

  #decode(bytes: Uint8Array): { head: DeadLetterHeader; message: WireMessage } {
    const { head, message } = decodeDeadLetter(bytes, this.#decoder)
    return { head, message: message! }
  }

  /** The committed letters, oldest first. */
  *records(): Generator<LetterRecord> {
    for (const [key, bytes] of this.#entries ?? [])
      yield { head: this.#index.get(Number(key)) ?? this.#decode(bytes).head, bytes }
  }

  add(consumer: Consumer, publication: StoredPublication, failure: LetterFailure): Section[] {
    const { head, draft, evicted, sections } = this.#add(consumer, publication, failure)
    this.#term.letterKept(head, draft, evicted)
    return sections
  }

  /** Stores the letter of a publication that a handler has given up, and resolves with its id. The caller reports it. */
  async keep(consumer: Consumer, call: Extract<Call, { op: 'letter' }>): Promise<string> {
    const { state, reading, commit, emit, checkLeading } = this.#term
    const { after: sequence, code, reason, attempts } = call
    const wants = selectorOf(consumer.pattern, replayNameOf(consumer))
    const { publications } = await reading.run(() => state.read(sequence - 1, wants, { messages: 1, bytes: 1 }))
    checkLeading()
    if (publications[0]?.sequence !== sequence || !state.table.log.continues(call))
      throw new MeshError('ERR_GAP', `The voters no longer have the publication ${sequence}.`)
    const key = `${sequence} ${consumer.key}`
    let head = this.#index.get(this.#kept.get(key) ?? 0)
    if (head === undefined) {
      const added = this.#add(consumer, publications[0], { code, reason, attempts })
      for (const { id, agent } of added.evicted) emit({ kind: 'dead-letter-dropped', id, agent, reason: 'full' })
      head = added.head
      this.#kept.touch(key, head.number)
      await commit(...added.sections)
    } else await commit()
    return head.id
  }

  #add(consumer: Consumer, { publisher: peer, topic, bytes }: StoredPublication, failure: LetterFailure) {
    const { clock, logTime } = this.#term
    const message = this.#decoder.decode(bytes)
    const draft = Draft.of(message.outgoing())
    const names = this.#index.next(message.id, logTime())
    const { queue, name, pattern } = consumer
    const reader = queue === '' ? { agent: agentOf(consumer), subscription: name } : { agent: queue }
    const { names: owners } = ownershipOf(consumer)
    const head: DeadLetterHeader = { ...failure, ...names, ...reader, pattern, owners, peer, topic, at: clock.now() }
    const value = encodeDeadLetter(head, draft)
    this.#index.add(head, value.length)
    const evicted = this.#index.evict(this.#term.letterRoom())
    const changes = [{ key: String(head.number), value }, ...evicted.map(deletionOf)]
    const sections: Section[] = [...(this.#entries === undefined ? [ATTACH] : []), { ...HOLDER, kind: 'save', changes }]
    return { head, draft, evicted, sections }
  }

  /** A peer has access to the letters of the groups that it owns and may read. Voters have them all on their disks. */
  #accessOf(peer: string): (head: DeadLetterHeader) => boolean {
    const { admission, owners, isVoter } = this.#term
    if (isVoter(peer) || owners.isAdmin(peer)) return () => true
    const known = new Map<string, boolean>()
    return ({ agent, pattern = '', owners: names = [] }) => {
      const key = JSON.stringify([agent, pattern, names])
      if (!known.has(key))
        known.set(key, admission.mayRead(peer, pattern) && (!names.length || owners.holdsAny(peer, [...names, agent])))
      return known.get(key)!
    }
  }

  async list(peer: string, { after, queue, id }: Extract<Call, { op: 'letters' }>): Promise<LettersReply> {
    await this.#term.commit()
    await this.#term.confirm()
    const mayRead = this.#accessOf(peer)
    const letters: Uint8Array[] = []
    let [size, last] = [0, 0]
    for (const { head, bytes } of this.records()) {
      const isNamed = id === undefined || id === head.id || id === `#${head.number}`
      if (head.number <= after || !isNamed || (queue ?? head.agent) !== head.agent || !mayRead(head)) continue
      last = head.number
      if (letters.length >= MAX_REPLY.letters || size >= MAX_REPLY.bytes) continue
      letters.push(bytes)
      size += bytes.length
    }
    return { letters, last }
  }

  /** Replays or drops a letter. A letter that the peer has no access to counts as not found. */
  async settle(peer: string, { letter, replay }: Extract<Call, { op: 'settle' }>): Promise<SettleReply> {
    const { commit, confirm } = this.#term
    const head = this.#index.get(letter)
    const bytes = this.#entries?.get(String(letter))
    if (head === undefined || bytes === undefined || !this.#accessOf(peer)(head)) {
      // An earlier attempt of this call may be uncommitted.
      await commit()
      await confirm()
      const replayed = this.#term.state.table.log.producers.keys().some((key) => key.endsWith(` ${letter}`))
      return { found: false, replayed }
    }
    const remove = (): Section[] => {
      this.#index.delete(head)
      return [{ ...HOLDER, kind: 'save', changes: [deletionOf(head)] }]
    }
    if (replay) return { found: true, refusal: await this.#replay(head, this.#decode(bytes).message, remove) }
    await commit(...remove())
    return { found: true }
  }

  /** The letter stays unless its publication is stored for a group that will read it. Resolves with any refusal. */
  async #replay(
    head: DeadLetterHeader,
    message: WireMessage,
    remove: () => Section[]
  ): Promise<SettleReply['refusal']> {
    const { agent, subscription, peer: publisher, number: session, topic = '', owners = [] } = head
    const { state, clock } = this.#term
    const isForeign = ({ state, names }: Ownership): boolean =>
      state === 'owned' && owners.length > 0 && !names.some((name) => owners.includes(name))
    const isNamed = (one: Consumer): boolean =>
      subscription === undefined ? one.queue === agent : agentOf(one) === agent && one.name === subscription
    const reads = (one: Consumer): boolean => isNamed(one) && matches(one.pattern, topic)
    const consumer = state.table.consumers.values().find((one) => reads(one) && !isForeign(ownershipOf(one)))
    if (consumer === undefined) {
      const reader = subscription === undefined ? 'Queue group' : `The subscription "${subscription}" of agent`
      const remedy = 'Declare it or start a member, then replay again.'
      throw new MeshError('ERR_NO_RESPONDERS', `${reader} "${agent}" has no position. ${remedy}`)
    }
    const queue = replayNameOf(consumer)
    const batch = new BatchWriter()
    batch.add(topic, encodeReplay(message, clock.now()))
    const { exceptions } = await this.#intake.publish({ publisher, session, serial: 1, queue }, batch.finish(), remove)
    const refusal = exceptions[0]?.[1]
    return typeof refusal === 'object' ? refusal : undefined
  }
}

function deletionOf({ number }: DeadLetterHeader): EntryChange {
  return { key: String(number), value: undefined }
}
