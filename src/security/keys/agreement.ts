/** Key agreement between two agents with HPKE (RFC 9180). */

import { createPublicKey, type KeyObject } from 'node:crypto'
import { privateKeyOf } from '../../system/private-key.ts'
import { publicKeyOf, suite } from './hpke.ts'

const SECRET_BYTES = 32
export const SEED_BYTES = 32
const NO_CONTEXT = new ArrayBuffer(0)

/** A shared secret, and the encapsulation from which the recipient derives it. */
export interface Agreement {
  readonly secret: Uint8Array
  readonly enc: Uint8Array
}

export interface AgreeOptions {
  /** The recipient's 32-byte X25519 public key. */
  readonly recipient: Uint8Array
  /** Authenticates the sender. Omit it for base mode. */
  readonly sender?: KeyObject
  /** Context that both sides must share. */
  readonly info: Uint8Array
  /** `SEED_BYTES` fresh random bytes. */
  readonly seed: Uint8Array
}

/** The sender's side. Takes about 1 ms of CPU. */
export async function agree({ recipient, sender, info, seed }: AgreeOptions): Promise<Agreement> {
  const context = await suite().createSenderContext({
    recipientPublicKey: publicKeyOf(recipient),
    info,
    ekm: pairOf(privateKeyOf('x25519', seed)),
    ...(sender && { senderKey: pairOf(sender) })
  })
  return { secret: new Uint8Array(await context.export(NO_CONTEXT, SECRET_BYTES)), enc: new Uint8Array(context.enc) }
}

/** The recipient's side. A wrong key, `info` or `sender` yields a different secret, so later decryption fails. */
export async function agreed(
  own: KeyObject,
  enc: Uint8Array,
  info: Uint8Array,
  sender?: Uint8Array
): Promise<Uint8Array> {
  const context = await suite().createRecipientContext({
    recipientKey: pairOf(own),
    enc,
    info,
    ...(sender && { senderPublicKey: publicKeyOf(sender) })
  })
  return new Uint8Array(await context.export(NO_CONTEXT, SECRET_BYTES))
}

function pairOf(privateKey: KeyObject) {
  return { privateKey, publicKey: createPublicKey(privateKey) }
}
