/** Chooses the serialisation format of a payload. */

import type { Format } from '../../../protocols/envelope/message/message.ts'
import type { Choice } from '../../base/core/choice.ts'

/**
 * The format for each situation. Where a rule is unset, the first of this node's formats that the peer supports is
 * used.
 */
export interface FormatRules {
  /** The message has a `dataschema`, so its schema may evolve. */
  readonly schemaEvolution?: Format | undefined
  /** The node is in debug mode. */
  readonly debugging?: Format | undefined
  /** The peer has the same runtime as this node. */
  readonly sameRuntime?: Format | undefined
  readonly otherLanguage?: Format | undefined
}

/** The formats and runtime that a node advertises. */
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
  /** Undefined before the handshake, and for messages with several receivers. */
  readonly peer: Reader | undefined
}

/** Formats that every node can decode. */
const COMMON: readonly Format[] = ['messagepack', 'json']

/**
 * The debug and schema rules come before the runtime rules. One runtime rule always matches, so the opposite order
 * would make them unreachable.
 */
export function chooseFormat({ rules, debug, evolving, self, peer }: FormatInput): Choice<Format> {
  const known = peer?.formats ?? COMMON
  const usable = (format: Format | undefined): format is Format =>
    format !== undefined && self.formats.includes(format) && known.includes(format)
  if (debug && usable(rules.debugging))
    return { chosen: rules.debugging, reason: 'debug mode uses a human-readable format' }
  if (evolving && usable(rules.schemaEvolution)) {
    return { chosen: rules.schemaEvolution, reason: 'the message has a dataschema, so its schema may evolve' }
  }
  if (peer === undefined) {
    const chosen = self.formats.find(usable)
    if (chosen !== undefined) return { chosen, reason: 'every node can decode it, and no single receiver is known yet' }
  } else {
    const same = peer.runtime !== undefined && peer.runtime === self.runtime
    const rule = same ? rules.sameRuntime : rules.otherLanguage
    const what = same ? `the peer uses the same runtime (${peer.runtime})` : 'the peer uses another runtime'
    if (usable(rule)) return { chosen: rule, reason: what }
    const chosen = self.formats.find(usable)
    if (chosen !== undefined)
      return { chosen, reason: `${what}, and this is the first of this node's formats that it supports` }
  }
  // Every node decodes both of these, even if it does not advertise them.
  return {
    chosen: known.includes('messagepack') ? 'messagepack' : 'json',
    reason: "the peer supports none of this node's formats"
  }
}
