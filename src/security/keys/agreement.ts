import { createPublicKey, type KeyObject } from 'node:crypto'
import { privateKeyOf } from '../../system/private-key.ts'
import { publicKeyOf, suite } from './hpke.ts'

const SECRET_BYTES = 32
export const SEED_BYTES = 32
const NO_CONTEXT = new ArrayBuffer(0)

/** A secret that two agents alone know, and what the one who did not make it needs to find it. */
export interface Agreement {
  readonly secret: Uint8Array
  readonly enc: Uint8Array
}

export interface AgreeOptions {
  /** X25519, 32 bytes, of whoever is to find the secret. */
  readonly recipient: Uint8Array
  /** Proves who made it; left out: nobody in particular. */
  readonly sender?: KeyObject
  /** What it is for: both say the same. */
  readonly info: Uint8Array
  /** `SEED_BYTES` that nobody can guess, new each time. */
  readonly seed: Uint8Array
}

/** Agrees a secret by HPKE (RFC 9180). About 1 ms of the processor. */
export async function agree({ recipient, sender, info, seed }: AgreeOptions): Promise<Agreement> {
  const context = await suite.createSenderContext({
    recipientPublicKey: publicKeyOf(recipient),
    info,
    ekm: pairOf(privateKeyOf('x25519', seed)),
    ...(sender && { senderKey: pairOf(sender) })
  })
  return { secret: new Uint8Array(await context.export(NO_CONTEXT, SECRET_BYTES)), enc: new Uint8Array(context.enc) }
}

/**
 * The same secret, for whoever has the private key `own`. Another one where `enc` was made for somebody else, for something else, or not by
 * `sender`: what is protected by it fails then.
 */
export async function agreed(
  own: KeyObject,
  enc: Uint8Array,
  info: Uint8Array,
  sender?: Uint8Array
): Promise<Uint8Array> {
  const context = await suite.createRecipientContext({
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
