/** Decides whether to compress a payload, and with which algorithm. */

import { MAX_COMPRESSIBLE } from '../../../protocols/envelope/constants.ts'
import type { Compression } from '../../../protocols/envelope/message/message.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { Distance } from './distance.ts'

/** Fastest first. zstd also compresses structured data best. */
const BEST: readonly Compression[] = ['zstd', 'brotli', 'gzip']

/** Smaller payloads are never compressed, so senders can skip the decision. */
export const MIN_COMPRESS_BYTES = 2_048

/**
 * The payload size in bytes from which compression pays off. For a nearby peer it must save more CPU time in encryption
 * and system calls than it costs. For distant peers transfer time dominates; `far` assumes 100 Mbit/s.
 */
export const COMPRESS_FROM_BYTES: Readonly<Record<Distance, number>> = {
  near: 65_536,
  region: 16_384,
  far: MIN_COMPRESS_BYTES
}

/** Media types that are already compressed. */
const PACKED =
  /^(?:image\/(?!svg|bmp|x-ms-bmp)|audio\/|video\/|font\/woff|application\/(?:zip|gzip|zstd|x-(?:7z|bzip|xz|rar)|vnd\.rar|pdf|java-archive|.*\+zip))/i

export interface CompressionInput {
  /** The encoded payload's size in bytes. */
  readonly size: number
  readonly datacontenttype: string | undefined
  /** Algorithms that both ends support. Empty if compression is disabled. */
  readonly offered: readonly Compression[]
  readonly distance: Distance
  /** Whether recent payloads with the same attributes compressed well. */
  readonly shrinks: boolean
}

export function chooseCompression(question: CompressionInput): Choice<Compression | 'none'> {
  const { size, datacontenttype, offered, distance, shrinks } = question
  const none = (reason: string) => ({ chosen: 'none' as const, reason })
  const best = BEST.find((one) => offered.includes(one))
  if (size < COMPRESS_FROM_BYTES[distance])
    return none(
      `${size} bytes ${DISTANCE_TEXT[distance]}: below ${COMPRESS_FROM_BYTES[distance]} bytes, compression costs more time than it saves`
    )
  if (size > MAX_COMPRESSIBLE)
    return none(`${size} bytes: compressing would block the event loop; send a stream to compress it in parts`)
  if (best === undefined) return none('this node and the peer have no compression algorithm in common')
  if (datacontenttype !== undefined && PACKED.test(datacontenttype))
    return none(`${datacontenttype} is already compressed`)
  if (!shrinks) return none('recent messages with these attributes did not become smaller')
  return {
    chosen: best,
    reason: `${size} bytes ${DISTANCE_TEXT[distance]}: the fastest algorithm that both ends support`
  }
}

const DISTANCE_TEXT: Readonly<Record<Distance, string>> = {
  near: 'to a nearby peer',
  region: 'within a region',
  far: 'to a distant peer'
}

/** The fraction of bytes that compression must save to justify decompressing. */
const MIN_SAVING = 0.1
/** Maximum messages skipped between two attempts. */
const MAX_SKIPPED = 1_024

/** Backs off exponentially from compressing a flow of messages that do not shrink. */
export class CompressionStats {
  #pause = 0
  #left = 0

  /** Counts a message and returns whether to try compressing it. */
  next(): boolean {
    if (this.#left === 0) return true
    this.#left--
    return false
  }

  get shrinks(): boolean {
    return this.#left === 0
  }

  /** Records an attempt and returns whether it saved enough. */
  tried(before: number, after: number): boolean {
    const worth = after <= before * (1 - MIN_SAVING)
    this.#pause = worth ? 0 : Math.min(MAX_SKIPPED, 2 * this.#pause + 1)
    this.#left = this.#pause
    return worth
  }
}
