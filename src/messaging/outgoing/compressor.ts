import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { compress } from '../../../protocols/envelope/header/compression.ts'
import { CompressionCode, type Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import { isCompressed } from '../../../protocols/envelope/header/read-data.ts'
import type { Compression } from '../../../protocols/envelope/message/message.ts'
import type { Choice } from '../../base/core/choice.ts'
import { COMPRESS_FROM_BYTES, CompressionStats, chooseCompression } from '../../selection/core/compression.ts'
import type { Distance } from '../../selection/core/distance.ts'
import type { Writing } from './data-formats.ts'

/** Compresses payloads when worthwhile, and learns for each attribute set whether they shrink. */
export class Compressor {
  readonly #distance: (peer: string) => Distance
  readonly #learned = new WeakMap<AttributeSet, CompressionStats>()

  constructor(distance: (peer: string) => Distance) {
    this.#distance = distance
  }

  /** `peer` is undefined for a publication, whose many receivers justify compression even if they are near. */
  explain(
    size: number,
    attributes: Partial<AttributeSet>,
    peer: string | undefined,
    offered: readonly Compression[]
  ): Choice<string> {
    const { datacontenttype } = attributes
    return chooseCompression({ size, datacontenttype, offered, distance: this.#distanceTo(peer), shrinks: true })
  }

  #distanceTo(peer: string | undefined): Distance {
    return peer === undefined ? 'region' : this.#distance(peer)
  }

  /** Replaces the payload if compression shrinks it enough. */
  compress(message: Outgoing, peer: string | undefined, { compressions, maxFrame }: Writing): void {
    const { attributes, data } = message
    // The decompressed payload must also fit the peer's frame limit.
    if (compressions.length === 0 || isCompressed(message.code) || data.length > maxFrame) return
    const distance = this.#distanceTo(peer)
    if (data.length < COMPRESS_FROM_BYTES[distance]) return
    let learned = this.#learned.get(attributes)
    const { chosen } = chooseCompression({
      size: data.length,
      datacontenttype: attributes.datacontenttype,
      offered: compressions,
      distance,
      shrinks: learned?.next() ?? true
    })
    if (chosen === 'none') return
    let how = chosen
    let smaller = compress(data, how)
    if (smaller === undefined && compressions.includes('gzip')) smaller = compress(data, (how = 'gzip'))
    if (learned === undefined) this.#learned.set(attributes, (learned = new CompressionStats()))
    if (!learned.tried(data.length, smaller?.length ?? data.length)) return
    message.data = smaller!
    message.code |= CompressionCode[how]
  }
}
