import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import type { Compression } from '../../protocols/envelope/message.ts'
import type { DataCode } from '../../protocols/envelope/outgoing.ts'
import type { Hello } from '../../protocols/framing/messages.ts'
import type { Choice } from '../base/core/choice.ts'
import { chooseFormat, type FormatRules } from '../selection/core/format.ts'

/** A format of data that is neither nothing nor bytes. */
export type LinkFormat = Exclude<keyof typeof DataCode, 'none' | 'bytes'>

/** What this node says of itself in its hello, and what its operator wants. */
export interface DataFormatOptions {
  /** The preferred first. */
  formats: readonly LinkFormat[]
  compressions: readonly Compression[]
  runtime: string
  rules: FormatRules
  debug: boolean
}

/** How data is written for one reader. */
export interface Writing {
  readonly plain: LinkFormat
  /** Where the message names the schema of its data. */
  readonly evolving: LinkFormat
  readonly compressions: readonly Compression[]
  /** Bytes that a frame may have. */
  readonly maxFrame: number
}

/** Which format data is written in for whom: decided once for each hello. */
export class DataFormats {
  readonly #options: DataFormatOptions
  /** For a reader like this node, while nobody is known: most are. */
  readonly usual: Writing
  /** For a reader that has said nothing yet. */
  readonly common: Writing
  /** For many at once, of any kind. */
  readonly published: Writing
  readonly #known = new WeakMap<Hello, Writing>()
  /** The answer before this one, which most questions repeat. */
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

  /** Undefined before the peer's hello: then it is what every node reads. */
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
