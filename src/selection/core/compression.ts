import { MAX_COMPRESSIBLE } from '../../../protocols/envelope/constants.ts'
import type { Compression } from '../../../protocols/envelope/message.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { Distance } from './distance.ts'

/** The fastest first, which is also the one that makes least of records: at 64 KB zstd took 0.13 ms, brotli 0.22, gzip 0.39 (measured). */
const BEST: readonly Compression[] = ['zstd', 'brotli', 'gzip']

/** Bytes below which nothing is compressed, wherever it goes: who writes a message need not ask. */
export const MIN_COMPRESS_BYTES = 2_048

/**
 * Bytes from which it is worth its time. Near by that is the processor's, which encryption and system calls have to save: text that
 * became a fifth took 1.16 times as long with 16,000 bytes, 0.89 with 64,000 and 0.79 with 256,000 (measured, both ends). The
 * farther, the more the bytes themselves take: guesses, 100 Mbit/s for the farthest.
 */
export const WORTH: Readonly<Record<Distance, number>> = { near: 65_536, region: 16_384, far: MIN_COMPRESS_BYTES }

/** Media types that are compressed as they are. */
const PACKED =
  /^(?:image\/(?!svg|bmp|x-ms-bmp)|audio\/|video\/|font\/woff|application\/(?:zip|gzip|zstd|x-(?:7z|bzip|xz|rar)|vnd\.rar|pdf|java-archive|.*\+zip))/i

export interface CompressionInput {
  /** Bytes of the data as written. */
  readonly size: number
  readonly datacontenttype: string | undefined
  /** What both ends know; none where it is switched off. */
  readonly offered: readonly Compression[]
  readonly distance: Distance
  /** Whether what its conversation sent lately became smaller. */
  readonly shrinks: boolean
}

export function chooseCompression(question: CompressionInput): Choice<Compression | 'none'> {
  const { size, datacontenttype, offered, distance, shrinks } = question
  const none = (reason: string) => ({ chosen: 'none' as const, reason })
  const best = BEST.find((one) => offered.includes(one))
  if (size < WORTH[distance])
    return none(`${size} bytes: below ${WORTH[distance]} it takes longer than it saves, ${PLACES[distance]}`)
  if (size > MAX_COMPRESSIBLE)
    return none(`${size} bytes would hold up everything else; a stream's parts are compressed`)
  if (best === undefined) return none('this node and the peer have none in common')
  if (datacontenttype !== undefined && PACKED.test(datacontenttype))
    return none(`${datacontenttype} is compressed already`)
  if (!shrinks) return none('what was sent lately with these attributes did not become smaller')
  return { chosen: best, reason: `${size} bytes ${PLACES[distance]}: of what both ends know the fastest` }
}

const PLACES: Readonly<Record<Distance, string>> = {
  near: 'to a peer near by',
  region: 'within a region',
  far: 'to a peer far away'
}

/** Share of its size that data must lose to be worth the receiver's time. A guess. */
const GAIN = 0.1
/** Messages for which nothing is tried, at most. */
const LONGEST_PAUSE = 1_024

/** What compressing did for one conversation: where it does nothing it is tried less and less. */
export class CompressionStats {
  #pause = 0
  #left = 0

  /** Whether to try; counts the message. */
  next(): boolean {
    if (this.#left === 0) return true
    this.#left--
    return false
  }

  get shrinks(): boolean {
    return this.#left === 0
  }

  /** Returns whether it was worth it. */
  tried(before: number, after: number): boolean {
    const worth = after <= before * (1 - GAIN)
    this.#pause = worth ? 0 : Math.min(LONGEST_PAUSE, 2 * this.#pause + 1)
    this.#left = this.#pause
    return worth
  }
}
