/**
 * Counts messages and keeps an order-independent checksum. A lost, duplicated or altered message makes the sender's and
 * the receiver's tallies differ.
 */

import { crc32 } from 'node:zlib'
import { Latency } from './latency.ts'

/** Above this size, Node's native `crc32` is faster than a loop. */
const LOOP_BYTES = 1024

/** The envelope attributes that every receiver must read. */
export interface Attributes {
  specversion: string
  id: string
  source: string
  type: string
  subject?: string | undefined
  time: string
  datacontenttype?: string | undefined
}

/** The count and checksums that both endpoints must agree on after a run. */
export interface Account {
  count: number
  ids: number
  data: number
}

function textSum(text: string): number {
  let sum = text.length
  for (let i = 0; i < text.length; i++) sum = (Math.imul(sum, 31) + text.charCodeAt(i)) | 0
  return sum
}

function dataSum(data: Uint8Array): number {
  if (data.length > LOOP_BYTES) return crc32(data)
  let sum = data.length
  for (let i = 0; i < data.length; i++) sum += data[i]!
  return sum
}

export class Tally {
  count = 0
  #latency: Latency | undefined
  #ids = 0
  #data = 0
  #last = ''
  #target = Number.POSITIVE_INFINITY
  #reached: () => void = () => {}

  get latency(): Latency {
    return (this.#latency ??= new Latency())
  }

  sent(id: string, data: Uint8Array): void {
    this.#add(id, data)
  }

  /** Reads every attribute. Throws if one is missing or the trace equals the previous one. */
  read(message: Attributes, traceparent: string, data: Uint8Array): void {
    const { specversion, source, type, subject = '', datacontenttype = '', time } = message
    if (specversion.length !== 3 || source.length === 0 || type.length === 0)
      throw new Error(`bad envelope: ${message.id}`)
    if (subject.length + datacontenttype.length > 100) throw new Error(`bad envelope: ${message.id}`)
    if (time.length < 20 || time.charCodeAt(10) !== 0x54) throw new Error(`bad time: ${time}`)
    if (traceparent.length !== 55 || traceparent === this.#last) throw new Error(`bad trace: ${traceparent}`)
    this.#last = traceparent
    this.#add(message.id, data)
  }

  /** Counts a message that has no id, by a checksum of its data. */
  counted(sum: number): void {
    this.#data = (this.#data + sum) | 0
    if (++this.count === this.#target) this.#reached()
  }

  #add(id: string, data: Uint8Array): void {
    this.#ids = (this.#ids + textSum(id)) | 0
    this.#data = (this.#data + dataSum(data)) | 0
    if (++this.count === this.#target) this.#reached()
  }

  clear(): void {
    this.#latency?.clear()
    this.count = this.#ids = this.#data = 0
    this.#target = Number.POSITIVE_INFINITY
  }

  /** Resolves with the monotonic time in ns at which the count reached `messages`. */
  reached(messages: number): Promise<bigint> {
    if (this.count >= messages) return Promise.resolve(process.hrtime.bigint())
    return new Promise((resolve) => {
      this.#target = messages
      this.#reached = () => resolve(process.hrtime.bigint())
    })
  }

  account(): Account {
    return { count: this.count, ids: this.#ids, data: this.#data }
  }
}
