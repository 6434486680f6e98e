/** Encodes and decodes message proofs, and builds the bytes that their signatures cover. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import {
  ARITY,
  HASH_BYTES,
  MAX_CERTIFICATE_BYTES,
  MAX_CONTEXT_BYTES,
  MAX_LEAVES,
  MAX_SIGNATURE_BYTES,
  MAX_STATEMENT_BYTES,
  SIGNATURE_DOMAIN
} from './constants.ts'
import { leafOf, type Statement } from './leaf.ts'
import { rootAbove } from './tree.ts'

/** A proof of one signed message that a third party can verify. */
export interface Proof {
  /** The certificate of the signing key. */
  readonly certificate: Uint8Array
  /** Signed context: where and when the messages were sent. */
  readonly context: Uint8Array
  readonly signature: Uint8Array
  /** The number of messages under the signature, and this message's index. */
  readonly size: number
  readonly index: number
  readonly branch: Uint8Array
  readonly statement: Statement
}

const fields = new Fields('proof')
const DOMAIN = Buffer.from(SIGNATURE_DOMAIN)
/** The largest tree has four levels. */
const MAX_BRANCH_BYTES = 4 * (ARITY - 1) * HASH_BYTES

/** Returns the bytes to sign for a Merkle root. */
export function signingInput(root: Uint8Array, context: Uint8Array): Uint8Array {
  return Buffer.concat([DOMAIN, root, context])
}

/** Returns the bytes that the signature must cover, or undefined if the branch does not fit the tree. */
export function signedBy({ statement, index, size, branch, context }: Proof): Uint8Array | undefined {
  const root = rootAbove(leafOf(statement), index, size, branch)
  return root && signingInput(root, context)
}

/** Set `bare` to omit data that is sent separately. */
export function encodeProof(proof: Proof, bare = false): Uint8Array {
  const { certificate, context, signature, size, index, branch, statement } = proof
  const { shared, own, code, data } = statement
  return pack([certificate, context, signature, size, index, branch, shared, own, code, bare ? null : data])
}

/** Pass `data` for a bare proof. Does not verify the signature. Throws `ERR_MALFORMED`. */
export function decodeProof(blob: Uint8Array, data?: Uint8Array): Proof {
  const given = fields.tuple(unpackControl(blob), 10)
  return {
    certificate: fields.bytes(given[0], MAX_CERTIFICATE_BYTES, 'a certificate'),
    context: fields.bytes(given[1], MAX_CONTEXT_BYTES, 'a context'),
    signature: fields.bytes(given[2], MAX_SIGNATURE_BYTES, 'a signature'),
    size: fields.count(given[3], 'a size', MAX_LEAVES),
    index: fields.count(given[4], 'an index', MAX_LEAVES),
    branch: fields.bytes(given[5], MAX_BRANCH_BYTES, 'a branch'),
    statement: {
      shared: fields.text(given[6], MAX_STATEMENT_BYTES),
      own: fields.text(given[7], MAX_STATEMENT_BYTES),
      code: fields.count(given[8], 'a code', 0xff),
      data: fields.bytes(given[9] ?? data, Number.POSITIVE_INFINITY, 'data')
    }
  }
}
