import { HASH_BYTES, rootOf, signingInput } from '../../../protocols/proof/index.ts'
import { MAX_MESSAGES, Protection, TIME_BYTES } from '../../../protocols/secure-channel/constants.ts'
import { unpooled } from '../../base/unpooled.ts'
import { verifies } from '../keys/certificate.ts'
import { CipherState, tamperedError } from './cipher-state.ts'
import type { Session } from './session.ts'
import { VerifiedRecord } from './verified-record.ts'

const NONE = new Uint8Array(0)

/** Makes records of what is written. */
export class RecordWriter {
  readonly #session: Session
  readonly #half: CipherState

  constructor(session: Session) {
    this.#session = session
    this.#half = new CipherState(session, session.opened)
  }

  /** `leaves`: hashes of the messages that end in `content`. `now`: wall-clock ms. */
  write(content: Uint8Array, leaves: Uint8Array = NONE, now: number): readonly Uint8Array[] {
    const time = Buffer.alloc(TIME_BYTES)
    time.writeUIntBE(now, 0, TIME_BYTES)
    if ((this.#session.protection & Protection.signed) === 0) return this.#half.seal([time, content])
    const context = this.#half.context(this.#half.count, time, content)
    const signature = this.#session.own.sign(signingInput(rootOf(leaves), context))
    const sizes = Buffer.alloc(3)
    sizes.writeUInt16BE(leaves.length / HASH_BYTES)
    sizes[2] = signature.length
    return this.#half.seal([Buffer.concat([time, sizes, signature, leaves]), content])
  }
}

/** Takes records apart, and lets nothing through that the other end did not write. */
export class RecordReader {
  readonly #session: Session
  readonly #half: CipherState

  constructor(session: Session) {
    this.#session = session
    this.#half = new CipherState(session, !session.opened)
  }

  /** Throws `ERR_UNTRUSTED`. */
  read(body: Uint8Array): { content: Uint8Array; record: VerifiedRecord } {
    const number = this.#half.count
    const opened = this.#half.open(body)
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
    const context = this.#half.context(number, time, content)
    if (!verifies(session.peer, signingInput(rootOf(leaves), context), signature)) throw tamperedError()
    // Copies: the rest of the memory goes with the messages.
    const signed = { context: unpooled(context), signature: unpooled(signature), leaves: unpooled(leaves) }
    return { content, record: new VerifiedRecord(session, number, ms, signed) }
  }
}
