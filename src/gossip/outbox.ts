/** Batches and signs outgoing rumours. */

import { MeshError } from '../../protocols/errors.ts'
import { LIVES, MAX_BATCH_BYTES } from '../../protocols/gossip/constants.ts'
import type { SealedPacket } from '../../protocols/gossip/messages.ts'
import { BatchWriter, packetToSign, sealPacket, signatureInput } from '../../protocols/gossip/packet.ts'
import { fitsShare } from '../base/core/flow/fair-share.ts'
import type { Clock, Host, RandomSource } from '../base/ports.ts'

/** Limit on this node's queued and unexpired rumours, since every node stores them. */
const MAX_OWN_BYTES = 16 * 2 ** 20
/** Limit on the rumours of all nodes. With its reserve it stays below the size at which a store evicts unexpired ones. */
const MAX_TOTAL_BYTES = 48 * 2 ** 20
/** The most that a topic and its length prefixes add to a batch. */
const FRAMING_BYTES = 1_024

export interface RumourOutboxComponents {
  host: Pick<Host, 'peer' | 'sign'>
  clock: Clock
  rng: RandomSource
  /** The size and lowest number of this incarnation's unexpired packets, and the size of those of all nodes. */
  living(life: number): { bytes: number; oldest: number | undefined; total: number }
  /** Broadcasts a signed packet. */
  sealed(packet: SealedPacket): Promise<void>
}

/** Returns a random ID that distinguishes an incarnation or map writer from the node's others. */
export function randomIncarnation(rng: RandomSource): number {
  return rng.bytes(6).reduce((life, byte) => life * 256 + byte, 0) % LIVES
}

/** Rumours that will share a packet. */
interface Draft {
  readonly ttl: number
  readonly fanout: number
  readonly batch: BatchWriter
  /** The total size of the messages. */
  bytes: number
  readonly left: PromiseWithResolvers<SealedPacket>
}

/**
 * Rumours added in one event-loop iteration, or while a packet is being signed, share a packet. Packets are signed one at a time,
 * because each names the oldest unexpired one.
 */
export class RumourOutbox {
  readonly #c: RumourOutboxComponents
  readonly #drafts: Draft[] = []
  /** Generated on first use. */
  #incarnation: number | undefined
  #number = 0
  /** The size of the messages that are queued or being signed. */
  #waiting = 0
  #flushing: Promise<void> | undefined

  constructor(components: RumourOutboxComponents) {
    this.#c = components
  }

  /** The incarnation ID used in packets. */
  get life(): number {
    this.#incarnation ??= randomIncarnation(this.#c.rng)
    return this.#incarnation
  }

  /** Resolves with the rumour's packet once that is passed to the broadcast. Throws `ERR_QUEUE_FULL`. */
  spread(topic: string, message: Uint8Array, ttl: number, fanout: number): Promise<SealedPacket> {
    const { bytes, total } = this.#c.living(this.life)
    if (bytes + this.#waiting > MAX_OWN_BYTES) {
      const text = `This node has over ${MAX_OWN_BYTES} bytes of unexpired rumours. Use a shorter ttl.`
      throw new MeshError('ERR_QUEUE_FULL', text)
    }
    if (!fitsShare(MAX_TOTAL_BYTES, total + this.#waiting, bytes + this.#waiting, message.length)) {
      const text = `The mesh has over ${MAX_TOTAL_BYTES} bytes of unexpired rumours. Use a shorter ttl.`
      throw new MeshError('ERR_QUEUE_FULL', text)
    }
    const draft = this.#draftFor(message.length + FRAMING_BYTES, ttl, fanout)
    draft.batch.add(topic, message)
    draft.bytes += message.length
    this.#waiting += message.length
    this.#flushing ??= this.#flush()
    return draft.left.promise
  }

  /** Resolves once the queue is empty. */
  async flushed(): Promise<void> {
    await this.#flushing
  }

  #draftFor(bytes: number, ttl: number, fanout: number): Draft {
    const open = this.#drafts.findLast((draft) => draft.ttl === ttl && draft.fanout === fanout)
    if (open !== undefined && open.batch.length + bytes <= MAX_BATCH_BYTES) return open
    const draft = { ttl, fanout, batch: new BatchWriter(), bytes: 0, left: Promise.withResolvers<SealedPacket>() }
    this.#drafts.push(draft)
    return draft
  }

  async #flush(): Promise<void> {
    await new Promise<void>((resolve) => this.#c.clock.endOfIteration(resolve))
    for (let draft = this.#drafts.shift(); draft !== undefined; draft = this.#drafts.shift()) {
      try {
        const packet = await this.#seal(draft)
        await this.#c.sealed(packet)
        draft.left.resolve(packet)
      } catch (error) {
        draft.left.reject(error)
      }
      this.#waiting -= draft.bytes
    }
    this.#flushing = undefined
  }

  async #seal({ ttl, fanout, batch }: Draft): Promise<SealedPacket> {
    const { host, clock, living } = this.#c
    const number = ++this.#number
    const { life } = this
    const time = Math.floor(clock.now())
    const packet = { origin: host.peer, life, number, oldest: living(life).oldest ?? number, time, ttl, fanout }
    const signed = packetToSign(packet, batch.finish())
    return { ...packet, bytes: sealPacket(signed, await host.sign(signatureInput(signed))) }
  }
}
