/** Message header codecs for secure links. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { HeaderDecoder } from '../../../protocols/envelope/header/header-decoder.ts'
import { HeaderEncoder } from '../../../protocols/envelope/header/header-encoder.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { leafText } from '../../../protocols/proof/leaf.ts'
import type { VerifiedRecord } from './verified-record.ts'

/** On a signed link, hashes each message for its batch's signature. */
export class SigningEncoder extends HeaderEncoder {
  readonly #signed: () => boolean
  /** Concatenated hashes as Latin-1. */
  #leaves = ''

  constructor(signed: () => boolean) {
    super()
    this.#signed = signed
  }

  override write(out: Buffer, start: number, message: Outgoing): number {
    const end = super.write(out, start, message)
    if (this.#signed()) this.#leaves += leafText(message)
    return end
  }

  /** Returns the hashes of the messages written since the last call. */
  take(): Uint8Array | undefined {
    if (this.#leaves === '') return undefined
    const leaves = Buffer.from(this.#leaves, 'latin1')
    this.#leaves = ''
    return leaves
  }
}

/**
 * Attaches the verified record to each message, and rejects messages whose source or target does not fit the channel.
 */
export class VerifyingDecoder extends HeaderDecoder {
  readonly #record: () => VerifiedRecord | undefined
  readonly #check: (attributes: AttributeSet, isSentOn: boolean) => void
  /** The last attribute set checked, which consecutive messages usually share. */
  #checked: { readonly attributes: AttributeSet; readonly isSentOn: boolean } | undefined

  /** `check` throws for a set that its sender may not use. */
  constructor(
    maxInflatedBytes: number,
    record: () => VerifiedRecord | undefined,
    check: (attributes: AttributeSet, isSentOn: boolean) => void
  ) {
    super('stream', maxInflatedBytes)
    this.#record = record
    this.#check = check
  }

  override read(body: Uint8Array, from = 0): WireMessage {
    const message = super.read(body, from)
    const { attributes, extra } = message
    const isSentOn = extra?.hops !== undefined
    if (attributes !== this.#checked?.attributes || isSentOn !== this.#checked.isSentOn) {
      this.#check(attributes, isSentOn)
      this.#checked = { attributes, isSentOn }
    }
    message.proven = this.#record()
    return message
  }
}
