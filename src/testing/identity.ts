import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import type { RandomSource } from '../base/ports.ts'
import { privateKeyOf } from '../system/private-key.ts'

/** The identity of a simulated host. It survives crashes. */
export interface Identity {
  /** A readable name, used in traces and addresses. */
  readonly label: string
  /** A real Ed25519 PeerId, so that code that parses it works. */
  readonly peer: string
  readonly secret: Uint8Array
}

export async function createIdentity(label: string, rng: RandomSource): Promise<Identity> {
  const secret = rng.bytes(32)
  // libp2p derives the public key in JavaScript, which takes several times as long.
  const { x } = privateKeyOf('ed25519', secret).export({ format: 'jwk' })
  const key = publicKeyFromRaw(new Uint8Array(Buffer.from(x!, 'base64url')))
  return { label, peer: peerIdFromPublicKey(key).toString(), secret }
}

/** Labels are unique within a simulation, so they serve as network addresses. */
export function addressOf({ label, peer }: Identity): string {
  return `/memory/${label}/p2p/${peer}`
}
