/** Encodes and decodes the messages by which nodes prove their certificates. Decoders throw `ERR_MALFORMED`. */

import { codecOf, frameCodecOf } from '../envelope/control/field-codecs.ts'
import { malformed, struct } from '../envelope/control/fields.ts'
import {
  Kind,
  ListKind,
  MAX_BUNDLE_BYTES,
  MAX_LIST_BYTES,
  MAX_LIST_FRAME_BYTES,
  PROOF_CONTEXT,
  REASONS
} from './constants.ts'
import type { AdmissionReason, Bundle, Chain, ListMessage, RoleProof, RolesMessage, StoredList } from './messages.ts'
import { BUNDLE, FRAMES, LIST_FRAMES, STORED_LIST } from './messages.ts'

const bundles = codecOf('bundle of role proofs', struct(BUNDLE), { maxBytes: MAX_BUNDLE_BYTES })
const frames = frameCodecOf('roles', Kind, FRAMES, { maxBytes: MAX_BUNDLE_BYTES })
const listFrames = frameCodecOf('revocation lists', ListKind, LIST_FRAMES, { maxBytes: MAX_LIST_FRAME_BYTES })
const storedLists = codecOf('stored revocation list', STORED_LIST, { maxBytes: MAX_LIST_BYTES + MAX_LIST_FRAME_BYTES })

/** The bytes that both keys of a proof sign. */
export function proofInput({ peer, chainId, issued }: Pick<RoleProof, 'peer' | 'chainId' | 'issued'>): Uint8Array {
  const time = Buffer.alloc(8)
  time.writeBigUInt64BE(BigInt(issued))
  return Buffer.concat([Buffer.from(PROOF_CONTEXT), chainId, time, Buffer.from(peer)])
}

/** The bytes whose SHA-256 digest is the chain's id. The lengths keep two chains from having the same bytes. */
export function chainInput(chain: Chain): Uint8Array {
  return Buffer.concat(chain.flatMap((der) => [Uint8Array.of(der.length >> 8, der.length & 0xff), der]))
}

export function encodeBundle(bundle: Bundle): Uint8Array {
  return Uint8Array.from(bundles.encode(bundle))
}

export const decodeBundle = bundles.decode

/** `undefined` admits the peer. */
export function encodeVerdict(reason: AdmissionReason | undefined): Uint8Array {
  return Uint8Array.of(reason === undefined ? 0 : REASONS.indexOf(reason) + 1)
}

/** An unknown code counts as `'invalid'`. */
export function decodeVerdict(bytes: Uint8Array): AdmissionReason | undefined {
  if (bytes.length !== 1) throw malformed('admission verdict', 'one byte')
  return bytes[0] === 0 ? undefined : (REASONS[bytes[0]! - 1] ?? 'invalid')
}

export function encodeRolesMessage(message: RolesMessage): Uint8Array {
  return Uint8Array.from(frames.encode(message))
}

export function decodeRolesMessage(kind: number, body: Uint8Array): RolesMessage {
  if (kind !== Kind.ask && kind !== Kind.proofs) throw malformed('roles frame', `a known kind, not ${kind}`)
  return frames.decode(kind, body)
}

export function encodeListMessage(message: ListMessage): Uint8Array {
  return Uint8Array.from(listFrames.encode(message))
}

export function decodeListMessage(kind: number, body: Uint8Array): ListMessage {
  if (kind < ListKind.offer || kind > ListKind.part)
    throw malformed('revocation list frame', `a known kind, not ${kind}`)
  return listFrames.decode(kind, body)
}

export function encodeStoredList(list: StoredList): Uint8Array {
  return new Uint8Array(storedLists.encode(list))
}

export const decodeStoredList = storedLists.decode
