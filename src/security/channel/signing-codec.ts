import type { AttributeSet } from '../../../protocols/envelope/attributes.ts'
import { HeaderDecoder } from '../../../protocols/envelope/header-decoder.ts'
import { HeaderEncoder } from '../../../protocols/envelope/header-encoder.ts'
import type { Outgoing } from '../../../protocols/envelope/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { leafText } from '../../../protocols/proof/leaf.ts'
import type { VerifiedRecord } from './verified-record.ts'

/** Where messages are signed it hashes each that it writes, for the signature of the batch that it is in. */
export class SigningEncoder extends HeaderEncoder {
  readonly #signed: () => boolean
  /** Latin1. */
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

  /** The hashes of what was written since the last call. */
  take(): Uint8Array | undefined {
    if (this.#leaves === '') return undefined
    const leaves = Buffer.from(this.#leaves, 'latin1')
    this.#leaves = ''
    return leaves
  }
}

/** Tells each message that it reads by what it was protected, and refuses those that are not of whoever the channel is with. */
export class VerifyingDecoder extends HeaderDecoder {
  readonly #record: () => VerifiedRecord | undefined
  readonly #check: (attributes: AttributeSet, isSentOn: boolean) => void
  /** Of the message before: most have their set in common with it. */
  #checked: { readonly attributes: AttributeSet; readonly isSentOn: boolean } | undefined

  /** `check` throws for a set that its sender may not use. */
  constructor(
    mostInflated: number,
    record: () => VerifiedRecord | undefined,
    check: (attributes: AttributeSet, isSentOn: boolean) => void
  ) {
    super(undefined, 0, mostInflated)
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
