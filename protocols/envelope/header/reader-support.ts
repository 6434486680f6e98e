/** Stops typed arrays from being sent to a peer that would hand its application their wire form. */

import { MeshError } from '../../errors.ts'
import type { Hello } from '../../framing/messages.ts'
import { cloneData } from '../values/clone.ts'
import { Kind, survey } from '../values/kinds.ts'
import { TYPED_ARRAY_KEY, TYPED_ARRAYS_FEATURE } from '../values/typed-arrays.ts'
import { DataCode, type Outgoing } from './outgoing.ts'
import { isCompressed, readData } from './read-data.ts'

const MARKER = Buffer.from(TYPED_ARRAY_KEY)

export function supportsTypedArrays({ features }: Pick<Hello, 'features'>): boolean {
  return Array.isArray(features) && features.includes(TYPED_ARRAYS_FEATURE)
}

/** Throws `ERR_UNREPRESENTABLE` if there is an outdated peer and the value contains a typed array. */
export function checkReadable(value: unknown, outdatedPeer: string | undefined): void {
  if (outdatedPeer === undefined) return
  const kinds = survey(value)
  if (((kinds & Kind.refused ? survey(cloneData(value)) : kinds) & Kind.typedArray) === 0) return
  throw new MeshError(
    'ERR_UNREPRESENTABLE',
    `Peer ${outdatedPeer} is too old to read typed arrays. Upgrade it, or send a plain array or a Uint8Array.`,
    { details: { peer: outdatedPeer, feature: TYPED_ARRAYS_FEATURE } }
  )
}

/** Like `checkReadable`, for encoded data. Every format spells the key out, so most payloads need no decoding. */
export function checkEncodedReadable({ data, code }: Outgoing, outdatedPeer: string): void {
  if (code === DataCode.bytes || data.length < MARKER.length) return
  if (isCompressed(code) || Buffer.from(data.buffer, data.byteOffset, data.length).includes(MARKER)) {
    checkReadable(readData(data, code), outdatedPeer)
  }
}
