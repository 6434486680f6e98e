/** Encodes and decodes message proofs, and builds the bytes that their signatures cover. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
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

const DOMAIN = Buffer.from(SIGNATURE_DOMAIN)

const EVIDENCE = {
  /** The certificate of the signing key. */
  certificate: f.bytes(MAX_CERTIFICATE_BYTES),
  /** Signed context: where and when the messages were sent. */
  context: f.bytes(MAX_CONTEXT_BYTES),
  signature: f.bytes(MAX_SIGNATURE_BYTES),
  /** The number of messages under the signature, and this message's index. */
  size: f.integer(0, MAX_LEAVES),
  index: f.integer(0, MAX_LEAVES),
  /** The largest tree has four levels. */
  branch: f.bytes(4 * (ARITY - 1) * HASH_BYTES)
}

const STATEMENT = {
  shared: f.text(MAX_STATEMENT_BYTES),
  own: f.text(MAX_STATEMENT_BYTES),
  code: f.integer(0, 0xff),
  /** Nil in a bare proof. */
  data: f.orNil(f.optional(f.bytes()))
}

/** A proof of one signed message that a third party can verify. */
export type Proof = Readonly<f.Shape<typeof EVIDENCE> & { statement: Statement }>

const proofs = codecOf('proof', f.struct({ ...EVIDENCE, ...STATEMENT }))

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
  return proofs.encode({ ...proof, ...proof.statement, ...(bare && { data: undefined }) })
}

/** Pass `separateData` for a bare proof. Does not verify the signature. Throws `ERR_MALFORMED`. */
export function decodeProof(blob: Uint8Array, separateData?: Uint8Array): Proof {
  const { shared, own, code, data = separateData, ...evidence } = proofs.decode(blob)
  if (!(data instanceof Uint8Array)) throw f.malformed('proof', 'the data of the message')
  return { ...evidence, statement: { shared, own, code, data } }
}
