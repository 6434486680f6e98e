import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import { compress } from '../../protocols/envelope/compression.ts'
import type { Compression } from '../../protocols/envelope/message.ts'
import { CompressionCode, type Outgoing } from '../../protocols/envelope/outgoing.ts'
import { isCompressed } from '../../protocols/envelope/read-data.ts'
import type { Choice } from '../base/core/choice.ts'
import { CompressionStats, chooseCompression, WORTH } from '../selection/core/compression.ts'
import type { Distance } from '../selection/core/distance.ts'
import type { Writing } from './data-formats.ts'

/** Compresses data where that is worth it, and learns from each conversation whether it is. */
export class Compressor {
  readonly #distance: (peer: string) => Distance
  readonly #learned = new WeakMap<AttributeSet, CompressionStats>()

  constructor(distance: (peer: string) => Distance) {
    this.#distance = distance
  }

  /** What it would do. `peer`: undefined for many, whose number makes up for what is near. */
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

  /** Writes the message's data anew where it becomes smaller by it. `peer` as above. */
  compress(message: Outgoing, peer: string | undefined, { compressions, maxFrame }: Writing): void {
    const { attributes, data } = message
    // what is inside must fit a frame as well
    if (compressions.length === 0 || isCompressed(message.code) || data.length > maxFrame) return
    const distance = this.#distanceTo(peer)
    if (data.length < WORTH[distance]) return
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
