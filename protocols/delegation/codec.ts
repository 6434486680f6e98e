/** Writes and parses delegation tokens: chains of signed grants. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack/messagepack.ts'
import { DELEGATION_DOMAIN, MAX_DELEGATION_LENGTH, MAX_LINKS, MAX_NAME_BYTES } from './constants.ts'
import type { Delegation, Grant, Holder } from './messages.ts'

/** One grant as it was signed. */
export interface SignedGrant {
  /** PeerId of the required signer: the previous holder's host. */
  readonly signer: string
  readonly input: Uint8Array
  readonly signature: Uint8Array
}

export interface OpenedDelegation extends Delegation {
  readonly signed: readonly SignedGrant[]
}

const name = f.name(MAX_NAME_BYTES)
const HOLDER = f.struct({ peer: name, agent: name })
const SIGNED_GRANT = f.tuple(f.bytes(), f.bytes())

const GRANT: f.Field<Grant> = f.struct({
  peer: name,
  agent: name,
  action: f.indexed(['request', 'send', 'publish', 'pipeline']),
  to: name,
  type: f.orNil(name),
  until: f.count
})

const grantCodec = codecOf('grant of a delegation', GRANT)
const domain = new TextEncoder().encode(DELEGATION_DOMAIN)

/** Delegates a permission of `from`, or extends the token `held`. Throws `ERR_MALFORMED`. */
export function writeDelegation(
  from: Holder,
  held: string | undefined,
  grant: Grant,
  sign: (input: Uint8Array) => Uint8Array
): string {
  const before = held === undefined ? [from.peer, from.agent] : partsOf(held)
  const chain = [...before, grantCodec.encode(grant)]
  const text = Buffer.from(pack([...chain, sign(inputOf(chain))])).toString('base64url')
  // Never issue a token that receivers cannot parse.
  readDelegation(text)
  return text
}

/** Parses without verifying signatures. Throws `ERR_MALFORMED`. */
export function readDelegation(text: string): OpenedDelegation {
  const parts = partsOf(text)
  const from = f.parse(HOLDER, parts.slice(0, 2), 'delegation')
  const grants: Grant[] = []
  const signed: SignedGrant[] = []
  let signer = from.peer
  for (let at = 2; at < parts.length; at += 2) {
    const [bytes, signature] = f.parse(SIGNED_GRANT, parts.slice(at, at + 2), 'delegation')
    const grant = grantCodec.decode(bytes)
    signed.push({ signer, input: inputOf(parts.slice(0, at + 1)), signature })
    grants.push(grant)
    signer = grant.peer
  }
  return { from, grants, signed }
}

function partsOf(text: string): unknown[] {
  if (text.length > MAX_DELEGATION_LENGTH)
    throw f.malformed('delegation', `at most ${MAX_DELEGATION_LENGTH} characters`)
  const parts = unpackControl(Buffer.from(text, 'base64url'))
  const isChain = Array.isArray(parts) && parts.length >= 4 && parts.length % 2 === 0
  if (!isChain || parts.length > 2 + 2 * MAX_LINKS) throw f.malformed('delegation', `one to ${MAX_LINKS} grants`)
  return parts
}

/** Each signature covers the whole preceding chain, so a grant cannot be moved to another one. */
function inputOf(chain: readonly unknown[]): Uint8Array {
  return Buffer.concat([domain, pack(chain)])
}
