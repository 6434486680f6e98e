import { peerIdFromString } from '@libp2p/peer-id'
import * as v from 'valibot'

const PEER = 'must be a PeerId such as 12D3KooW…'

/** Schema that accepts a peer ID as a string or object and returns the string. */
export const peer = v.pipe(
  v.custom<string | { toString(): string }>(
    (input) => typeof input === 'string' || (typeof input === 'object' && input !== null && 'toMultihash' in input),
    PEER
  ),
  v.transform(String),
  v.check(isPeer, PEER)
)

function isPeer(text: string): boolean {
  try {
    return peerIdFromString(text).toString() === text
  } catch {
    return false
  }
}
