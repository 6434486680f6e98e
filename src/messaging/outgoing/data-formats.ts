/** Selects and caches the payload format and compressions for each peer. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import type { Compression } from '../../../protocols/envelope/message/message.ts'
import type { Hello } from '../../../protocols/framing/messages.ts'
import type { Choice } from '../../base/core/choice.ts'
import { chooseFormat, type FormatRules } from '../../selection/core/format.ts'

/** An encoding for structured message data. */
export type LinkFormat = Exclude<keyof typeof DataCode, 'none' | 'bytes'>

/** This node's capabilities and format options. */
export interface DataFormatOptions {
  /** In order of preference. */
  formats: readonly LinkFormat[]
  compressions: readonly Compression[]
  runtime: string
  rules: FormatRules
  debug: boolean
}

/** How to encode data for one reader. */
export interface Writing {
  readonly plain: LinkFormat
  /** The format for messages with a `dataschema`. */
  readonly evolving: LinkFormat
  readonly compressions: readonly Compression[]
  /** The reader's maximum frame size in bytes. */
  readonly maxFrame: number
}

/** Decides once per hello. */
export class DataFormats {
  readonly #options: DataFormatOptions
  /** For a peer configured like this node. Assumed until the receiver is chosen. */
  readonly usual: Writing
  /** For a peer whose hello has not arrived. */
  readonly common: Writing
  /** For publications, which any node may read. */
  readonly published: Writing
  readonly #known = new WeakMap<Hello, Writing>()
  /** Caches the last lookup. */
  #hello: Hello | undefined
  #writing: Writing

  constructor(options: DataFormatOptions) {
    this.#options = options
    this.usual = this.#decide({ ...options, maxFrame: 0 })
    this.common = this.#decide(undefined)
    const compressions = options.compressions.filter((one) => one === 'gzip')
    this.published = { ...this.common, compressions, maxFrame: Number.POSITIVE_INFINITY }
    this.#writing = this.common
  }

  /** Without a hello, returns the encoding that every node supports. */
  for(hello: Hello | undefined): Writing {
    if (hello === this.#hello) return this.#writing
    let writing = hello === undefined ? this.common : this.#known.get(hello)
    if (writing === undefined) this.#known.set(hello!, (writing = this.#decide(hello)))
    this.#hello = hello
    this.#writing = writing
    return writing
  }

  explain({ dataschema }: Partial<AttributeSet>, hello: Hello | undefined): Choice<string> {
    return this.#choose(dataschema !== undefined, hello)
  }

  #decide(peer: Pick<Hello, 'formats' | 'runtime' | 'compressions' | 'maxFrame'> | undefined): Writing {
    const { compressions } = this.#options
    return {
      plain: this.#choose(false, peer).chosen as LinkFormat,
      evolving: this.#choose(true, peer).chosen as LinkFormat,
      compressions: compressions.filter((one) => peer?.compressions?.includes(one)),
      maxFrame: peer?.maxFrame ?? 0
    }
  }

  #choose(evolving: boolean, peer: Pick<Hello, 'formats' | 'runtime'> | undefined): ReturnType<typeof chooseFormat> {
    const { rules, debug, formats, runtime } = this.#options
    const reader = peer && { formats: peer.formats, runtime: peer.runtime }
    return chooseFormat({ rules, debug, evolving, self: { formats, runtime }, peer: reader })
  }
}
