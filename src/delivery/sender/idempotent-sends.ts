import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import { type ReceiptLog, StoredReceipt } from '../../messaging/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import { digestOf } from './digest.ts'
import type { SentIds } from './sent-ids.ts'
import type { SentRecord } from './sent-record.ts'
import type { TrackedSend } from './tracked-send.ts'

export interface IdempotentSendsComponents {
  ids: SentIds
  clock: Clock
  sent: ReceiptLog
  /** Takes a message that was not sent before. */
  ship: (trackedSend: TrackedSend) => Promise<Receipt>
  /** The dead letter of that name; undefined where there is none. */
  letter: (name: string) => Promise<{ id: string; draft: Draft } | undefined> | undefined
  /** Of a letter of that name that is being sent again or dropped: resolves when it is clear which. */
  taken: (name: string) => Promise<void> | undefined
  /** What a draft says, also where its data was written in another format since. */
  content: (draft: Draft) => string
  replay: (letter: string) => Promise<Receipt | undefined>
}

/**
 * Sends that their callers named: the same id from the same agent to the same name is the same message, whether it is
 * under way, has ended, or is a dead letter, which is sent again.
 */
export class IdempotentSends {
  readonly #components: IdempotentSendsComponents
  /** By name; one that is still being looked up stands here too, so that the next joins it. */
  readonly #underWay = new Map<string, TrackedSend>()

  constructor(components: IdempotentSendsComponents) {
    this.#components = components
  }

  /** `ERR_ID_REUSED`, `ERR_STORAGE`, and as any send. */
  send(trackedSend: TrackedSend): Promise<Receipt> {
    const first = this.#underWay.get(trackedSend.name!)
    if (first !== undefined) return this.#join(first, trackedSend)
    const taken = this.#components.taken(trackedSend.name!)
    if (taken !== undefined) return taken.then(() => this.send(trackedSend))
    const { receipt } = trackedSend
    this.begin(trackedSend)
    const known = this.#components.ids.find(trackedSend.name!)
    const letter = known === undefined ? this.#components.letter(trackedSend.name!) : undefined
    if (known === undefined && letter === undefined) return this.#components.ship(trackedSend)
    this.#resolve(trackedSend, known, letter).catch((error: unknown) => {
      this.left(trackedSend)
      trackedSend.reject(error)
    })
    return receipt
  }

  async #resolve(
    trackedSend: TrackedSend,
    known: ReturnType<SentIds['find']>,
    letter: ReturnType<IdempotentSendsComponents['letter']>
  ): Promise<void> {
    const record = await known
    if (record !== undefined) {
      this.left(trackedSend)
      assertSame(trackedSend, record.content)
      trackedSend.attempts = record.attempts
      trackedSend.peer = record.peer
      trackedSend.ended('duplicate')
      return
    }
    const found = letter ?? this.#components.letter(trackedSend.name!)
    if (found === undefined) {
      await this.#components.ship(trackedSend).catch(() => {})
      return
    }
    const dead = await found
    this.left(trackedSend)
    if (dead !== undefined) assertSame(trackedSend, this.#components.content(dead.draft))
    trackedSend.joined((dead && (await this.#replay(dead.id))) ?? (await this.send(trackedSend)))
  }

  /** Undefined where somebody else has taken the letter meanwhile. */
  async #replay(letter: string): Promise<Receipt | undefined> {
    try {
      return await this.#components.replay(letter)
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_NO_SUCH_LETTER') throw error
      return undefined
    }
  }

  #join(first: TrackedSend, second: TrackedSend): Promise<Receipt> {
    assertSame(second, first.content)
    // Whether it is stored says nothing to whoever asked for its end.
    if (!second.template.durable) return first.settled
    if (!first.stored) return first.receipt
    const { attempts, claimedAt, settled } = first
    return Promise.resolve(new StoredReceipt(second.draft!, attempts, claimedAt, this.#components.sent, settled))
  }

  /** It is under way, in this life or since a former one. */
  begin(trackedSend: TrackedSend): void {
    if (trackedSend.name !== undefined) this.#underWay.set(trackedSend.name, trackedSend)
  }

  /** It is not under way any more. */
  left(trackedSend: TrackedSend): void {
    const { name } = trackedSend
    if (name !== undefined && this.#underWay.get(name) === trackedSend) this.#underWay.delete(name)
  }

  /** It has ended well: what to write, so that this is remembered. */
  done({ name, content, attempts, peer }: TrackedSend): Change[] {
    if (name === undefined) return []
    const record: SentRecord = { name, content, at: Math.floor(this.#components.clock.now()), attempts, peer }
    return this.#components.ids.add(record)
  }
}

/** What a message is known by, where its sender named it: who sent what name to whom. */
export function nameOf({ id, attributes }: Draft): string | undefined {
  if (id === undefined) return undefined
  const { source, routing } = attributes
  return digestOf(JSON.stringify([source, routing?.target, routing?.peer, routing?.instance, id])).toString('latin1')
}

/** What was sent under a name: as it was encoded first. */
export function contentOf({ attributes, code, data }: Draft): string {
  return digestOf(Buffer.concat([digestOf(`${attributes.type}\n${code}`), data])).toString('latin1')
}

function assertSame(trackedSend: TrackedSend, content: string): void {
  if (trackedSend.content === content) return
  const { id } = trackedSend.draft!
  throw new MeshError('ERR_ID_REUSED', `another message to ${trackedSend.agent} has the id ${id}`, {
    details: { id, agent: trackedSend.agent }
  })
}
