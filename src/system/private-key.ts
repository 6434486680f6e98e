/** Builds a private key from a 32-byte seed, so that simulations get reproducible keys. */

import { createPrivateKey, type KeyObject } from 'node:crypto'

/** PKCS #8 prefixes (RFC 8410 §7, and RFC 5915 for P-256). */
const PKCS8 = {
  ed25519: Buffer.from('302e020100300506032b657004220420', 'hex'),
  x25519: Buffer.from('302e020100300506032b656e04220420', 'hex'),
  p256: Buffer.from('3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420', 'hex')
}

export function privateKeyOf(algorithm: keyof typeof PKCS8, secret: Uint8Array): KeyObject {
  return createPrivateKey({ key: Buffer.concat([PKCS8[algorithm], secret]), format: 'der', type: 'pkcs8' })
}
