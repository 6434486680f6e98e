/** Writes and parses delegation tokens: chains of signed grants. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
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

const ACTIONS: readonly Grant['action'][] = ['request', 'send', 'publish', 'pipeline']

const fields = new Fields('a delegation')
const domain = new TextEncoder().encode(DELEGATION_DOMAIN)

/** Delegates a permission of `from`, or extends the token `held`. Throws `ERR_MALFORMED`. */
export function writeDelegation(
  from: Holder,
  held: string | undefined,
  { peer, agent, action, to, type, until }: Grant,
  sign: (input: Uint8Array) => Uint8Array
): string {
  const before = held === undefined ? [from.peer, from.agent] : partsOf(held)
  const chain = [...before, pack([peer, agent, ACTIONS.indexOf(action), to, type ?? null, until])]
  const text = Buffer.from(pack([...chain, sign(inputOf(chain))])).toString('base64url')
  // Never issue a token that receivers cannot parse.
  readDelegation(text)
  return text
}

/** Parses without verifying signatures. Throws `ERR_MALFORMED`. */
export function readDelegation(text: string): OpenedDelegation {
  const parts = partsOf(text)
  const from = { peer: name(parts[0], 'a PeerId'), agent: name(parts[1], 'an agent') }
  const grants: Grant[] = []
  const signed: SignedGrant[] = []
  let signer = from.peer
  for (let at = 2; at < parts.length; at += 2) {
    const grant = grantOf(fields.bytes(parts[at]))
    const signature = fields.bytes(parts[at + 1])
    signed.push({ signer, input: inputOf(parts.slice(0, at + 1)), signature })
    grants.push(grant)
    signer = grant.peer
  }
  return { from, grants, signed }
}

function partsOf(text: string): unknown[] {
  if (text.length > MAX_DELEGATION_LENGTH) throw fields.malformed(`at most ${MAX_DELEGATION_LENGTH} characters`)
  const parts = unpackControl(Buffer.from(text, 'base64url'))
  const isChain = Array.isArray(parts) && parts.length >= 4 && parts.length % 2 === 0
  if (!isChain || parts.length > 2 + 2 * MAX_LINKS) throw fields.malformed(`one to ${MAX_LINKS} grants`)
  return parts
}

function grantOf(bytes: Uint8Array): Grant {
  const [peer, agent, action, to, type, until] = fields.tuple(unpackControl(bytes), 6)
  return {
    peer: name(peer, 'a PeerId'),
    agent: name(agent, 'an agent'),
    action: ACTIONS[fields.count(action, 'an action', ACTIONS.length - 1)]!,
    to: name(to, 'a target'),
    type: type === null ? undefined : name(type, 'a type'),
    until: fields.count(until)
  }
}

function name(value: unknown, what: string): string {
  const text = fields.text(value, MAX_NAME_BYTES, what)
  if (text === '') throw fields.malformed(what)
  return text
}

/** Each signature covers the whole preceding chain, so a grant cannot be moved to another one. */
function inputOf(chain: readonly unknown[]): Uint8Array {
  return Buffer.concat([domain, pack(chain)])
}
