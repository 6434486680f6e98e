/** Encodes, signs and verifies the records of a secure channel. */

import { signingInput } from '../../../protocols/proof/codec.ts'
import { HASH_BYTES } from '../../../protocols/proof/constants.ts'
import { rootOf } from '../../../protocols/proof/tree.ts'
import { MAX_MESSAGES, Protection, TIME_BYTES } from '../../../protocols/secure-channel/constants.ts'
import { unpooled } from '../../base/unpooled.ts'
import { verifies } from '../keys/certificate.ts'
import { CipherState, tamperedError } from './cipher-state.ts'
import type { Session } from './session.ts'
import { VerifiedRecord } from './verified-record.ts'

const NONE = new Uint8Array(0)

export class RecordWriter {
  readonly #session: Session
  readonly #cipher: CipherState

  constructor(session: Session) {
    this.#session = session
    this.#cipher = new CipherState(session, session.opened)
  }

  /** `leaves`: hashes of the messages that end in `content`. `now`: wall-clock ms. */
  write(content: Uint8Array, leaves: Uint8Array = NONE, now: number): readonly Uint8Array[] {
    const time = Buffer.alloc(TIME_BYTES)
    time.writeUIntBE(now, 0, TIME_BYTES)
    if ((this.#session.protection & Protection.signed) === 0) return this.#cipher.seal([time, content])
    const context = this.#cipher.context(this.#cipher.count, time, content)
    const signature = this.#session.own.sign(signingInput(rootOf(leaves), context))
    const sizes = Buffer.alloc(3)
    sizes.writeUInt16BE(leaves.length / HASH_BYTES)
    sizes[2] = signature.length
    return this.#cipher.seal([Buffer.concat([time, sizes, signature, leaves]), content])
  }
}

export class RecordReader {
  readonly #session: Session
  readonly #cipher: CipherState

  constructor(session: Session) {
    this.#session = session
    this.#cipher = new CipherState(session, !session.opened)
  }

  /** Throws `ERR_UNTRUSTED`. */
  read(body: Uint8Array): { content: Uint8Array; record: VerifiedRecord } {
    const number = this.#cipher.count
    const opened = this.#cipher.open(body)
    if (opened.length < TIME_BYTES) throw tamperedError()
    const plain = Buffer.from(opened.buffer, opened.byteOffset, opened.length)
    const time = plain.subarray(0, TIME_BYTES)
    const ms = time.readUIntBE(0, TIME_BYTES)
    const session = this.#session
    if ((session.protection & Protection.signed) === 0) {
      return { content: opened.subarray(TIME_BYTES), record: new VerifiedRecord(session, number, ms, undefined) }
    }
    const head = TIME_BYTES + 3
    if (plain.length < head) throw tamperedError()
    const count = plain.readUInt16BE(TIME_BYTES)
    const leavesAt = head + plain[head - 1]!
    const contentAt = leavesAt + count * HASH_BYTES
    if (count > MAX_MESSAGES || contentAt > plain.length) throw tamperedError()
    const signature = plain.subarray(head, leavesAt)
    const leaves = plain.subarray(leavesAt, contentAt)
    const content = opened.subarray(contentAt)
    const context = this.#cipher.context(number, time, content)
    if (!verifies(session.peer, signingInput(rootOf(leaves), context), signature)) throw tamperedError()
    // Copied so that the record does not retain the receive buffer.
    const signed = { context: unpooled(context), signature: unpooled(signature), leaves: unpooled(leaves) }
    return { content, record: new VerifiedRecord(session, number, ms, signed) }
  }
}
