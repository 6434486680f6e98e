import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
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

/** Peer IDs by secret. A test suite uses few seeds, and importing a key is slow. */
const peers = new BoundedMap<string, string>(1_024)

export async function createIdentity(label: string, rng: RandomSource): Promise<Identity> {
  const secret = rng.bytes(32)
  const key = Buffer.from(secret).toString('hex')
  if (!peers.has(key)) peers.set(key, peerOf(secret))
  return { label, peer: peers.get(key)!, secret }
}

/** libp2p derives the public key in JavaScript, which takes several times as long. */
function peerOf(secret: Uint8Array): string {
  const { x } = privateKeyOf('ed25519', secret).export({ format: 'jwk' })
  return peerIdFromPublicKey(publicKeyFromRaw(new Uint8Array(Buffer.from(x!, 'base64url')))).toString()
}

/** Labels are unique within a simulation, so they serve as network addresses. `moves` counts address changes. */
export function addressOf({ label, peer }: Identity, moves: number): string {
  return `/memory/${label}${moves > 0 ? `~${moves}` : ''}/p2p/${peer}`
}

export function parseAddress(address = ''): { label: string; moves: number; peer: string | undefined } {
  const [, label = '', moves = 0, peer] = /^\/memory\/([^/~]+)(?:~(\d+))?(?:\/p2p\/([^/]+))?$/.exec(address) ?? []
  return { label, moves: Number(moves), peer }
}
