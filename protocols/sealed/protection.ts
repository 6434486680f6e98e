/** Encodes and decodes the signature and seal of a standalone message. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MAX_LEAVES, MAX_SIGNATURE_BYTES } from '../proof/constants.ts'
import { CONTEXT, GROUP_ID_BYTES, MAX_PROTECTION_BYTES, MAX_SEALED, NONCE_BYTES, TAG_BYTES } from './constants.ts'
import type { BatchSignature, GroupSeal, Protection } from './messages.ts'

const fields = new Fields('protection')
const MAX_ID_LENGTH = 64

export function encodeProtection({ time, signature, seal }: Protection): Uint8Array {
  const signed = signature && [signature.key, signature.signature, signature.size, signature.index, signature.branch]
  const sealed = seal && [seal.id, seal.number, seal.code, seal.tag ?? null]
  return pack([time, signed ?? null, sealed ?? null])
}

/** `ERR_MALFORMED`. */
export function decodeProtection(bytes: Uint8Array): Protection {
  if (bytes.length > MAX_PROTECTION_BYTES) throw fields.malformed(`at most ${MAX_PROTECTION_BYTES} bytes`)
  const [time, signature, seal] = fields.tuple(unpackControl(bytes), 3)
  if (signature === null && seal === null) throw fields.malformed('a signature or a seal')
  return { time: fields.count(time), signature: signatureOf(signature), seal: sealOf(seal) }
}

function signatureOf(value: unknown): BatchSignature | undefined {
  if (value === null) return undefined
  const [key, signature, size, index, branch] = fields.tuple(value, 5)
  return {
    key: fields.text(key, MAX_ID_LENGTH),
    signature: fields.bytes(signature, MAX_SIGNATURE_BYTES),
    size: fields.count(size, 'a size', MAX_LEAVES),
    index: fields.count(index, 'an index', MAX_LEAVES),
    branch: fields.bytes(branch)
  }
}

function sealOf(value: unknown): GroupSeal | undefined {
  if (value === null) return undefined
  const [id, number, code, tag] = fields.tuple(value, 4)
  return {
    id: exactly(id, GROUP_ID_BYTES),
    number: fields.count(number, 'a number', MAX_SEALED - 1),
    code: fields.count(code, 'a code', 0xff),
    tag: tag === null ? undefined : exactly(tag, TAG_BYTES)
  }
}

function exactly(value: unknown, length: number): Uint8Array {
  const bytes = fields.bytes(value, length)
  if (bytes.length !== length) throw fields.malformed(`${length} bytes`)
  return bytes
}

/** The context signed with a Merkle root: the sender and the time. */
export function contextOf(peer: string, agent: string, time: number): Uint8Array {
  return pack([CONTEXT, peer, agent, time])
}

/** Builds a unique nonce from the time and message number, which also authenticates both. */
export function nonceOf(time: number, number: number): Uint8Array {
  const nonce = Buffer.allocUnsafe(NONCE_BYTES)
  nonce.writeUIntBE(time, 0, 6)
  nonce.writeUIntBE(number, 6, 6)
  return nonce
}
