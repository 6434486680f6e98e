import type { Format } from '../../../protocols/envelope/message.ts'
import type { Choice } from '../../base/core/choice.ts'

/** The specification's cases, each with the format that is written there; undefined: the first that this node speaks. */
export interface FormatRules {
  /** The data names its schema (`dataschema`), by which it will change. */
  readonly schemaEvolution?: Format | undefined
  /** The node is in debug mode. */
  readonly debugging?: Format | undefined
  /** The peer is written in what this node is written in. */
  readonly sameRuntime?: Format | undefined
  readonly otherLanguage?: Format | undefined
}

/** What a peer said of itself, as far as it matters here. */
export interface Reader {
  readonly formats: readonly Format[]
  readonly runtime: string | undefined
}

export interface FormatInput {
  readonly rules: FormatRules
  readonly debug: boolean
  /** The message has a `dataschema`. */
  readonly evolving: boolean
  /** This node: its formats, the preferred first. */
  readonly self: Reader
  /** Undefined before it was heard, and for what many are to read. */
  readonly peer: Reader | undefined
}

/** What every node reads. */
const COMMON: readonly Format[] = ['messagepack', 'json']

/**
 * The format of a message's data. What its sender or this node's operator says comes before what the peer is: the specification asks
 * for the peer first, and would never get to schemas and debugging, since every peer is of the same runtime or of another.
 */
export function chooseFormat({ rules, debug, evolving, self, peer }: FormatInput): Choice<Format> {
  const known = peer?.formats ?? COMMON
  const usable = (format: Format | undefined): format is Format =>
    format !== undefined && self.formats.includes(format) && known.includes(format)
  if (debug && usable(rules.debugging)) return { chosen: rules.debugging, reason: 'debug mode: a capture can be read' }
  if (evolving && usable(rules.schemaEvolution)) {
    return { chosen: rules.schemaEvolution, reason: 'the data names its schema, which may change' }
  }
  if (peer === undefined) {
    const chosen = self.formats.find(usable)
    if (chosen !== undefined) return { chosen, reason: 'what every node reads: no single reader is known yet' }
  } else {
    const same = peer.runtime !== undefined && peer.runtime === self.runtime
    const rule = same ? rules.sameRuntime : rules.otherLanguage
    const what = same ? `the peer runs on ${peer.runtime} as well` : 'the peer is of another runtime'
    if (usable(rule)) return { chosen: rule, reason: what }
    const chosen = self.formats.find(usable)
    if (chosen !== undefined)
      return { chosen, reason: `${what}, and knows this one, the first of this node's formats that it does` }
  }
  // Each node reads one of these, and may be sent either.
  return {
    chosen: known.includes('messagepack') ? 'messagepack' : 'json',
    reason: 'the peer speaks none of the formats of this node'
  }
}
