/** The messages by which nodes prove their certificates. Their bytes are copies, because proofs outlive their frames. */

import * as f from '../envelope/control/fields.ts'
import {
  CHAIN_ID_BYTES,
  LIST_PART_BYTES,
  MAX_CHAIN_BYTES,
  MAX_CHAIN_LENGTH,
  MAX_KNOWN_CHAINS,
  MAX_LIST_BYTES,
  MAX_LISTS,
  MAX_NUMBER_DIGITS,
  MAX_PEER_BYTES,
  MAX_PROOFS,
  MAX_RETURNED_LISTS,
  MAX_SIGNATURE_BYTES,
  type REASONS
} from './constants.ts'

const peer = f.text(MAX_PEER_BYTES)
const chainId = f.copiedBytes(CHAIN_ID_BYTES, CHAIN_ID_BYTES)

/** DER certificates: the node's own first, then each one's issuer. */
export type Chain = readonly Uint8Array[]

const CHAIN = f.refine(f.list(f.copiedBytes(MAX_CHAIN_BYTES), MAX_CHAIN_LENGTH), `1 to ${MAX_CHAIN_BYTES} bytes`, fits)

function fits(chain: Chain): boolean {
  const bytes = chain.reduce((sum, der) => sum + der.length, 0)
  return bytes > 0 && bytes <= MAX_CHAIN_BYTES
}

const PROOF = f.struct({
  peer,
  chainId,
  /** Unix time in ms. Of two proofs of one peer, the later replaces the earlier. */
  issued: f.count,
  certificateSignature: f.copiedBytes(MAX_SIGNATURE_BYTES),
  peerSignature: f.copiedBytes(MAX_SIGNATURE_BYTES)
})

/** Binds a certificate chain to a peer ID. Both keys sign, so neither holder can make the claim alone. */
export type RoleProof = Readonly<f.Infer<typeof PROOF>>

export const BUNDLE = { chains: f.list(CHAIN, MAX_PROOFS), proofs: f.list(PROOF, MAX_PROOFS) }

/** Proofs, and those of their chains that the receiver may lack. */
export type Bundle = Readonly<f.Shape<typeof BUNDLE>>

export type AdmissionReason = (typeof REASONS)[number]

export const FRAMES = {
  /** `known` lists chains that the answer can omit. */
  ask: f.struct({ id: f.integer(1), peers: f.list(peer, MAX_PROOFS), known: f.list(chainId, MAX_KNOWN_CHAINS) }),
  /** Answers the request `id`. With `id` 0, it carries the sender's renewed proof. */
  proofs: f.struct({ id: f.count, ...BUNDLE })
}

export type RolesMessage = Readonly<f.Tagged<'kind', typeof FRAMES>>

/** SHA-256 in hexadecimal. */
const digest = f.text(64)
/** Hexadecimal without leading zeros, or empty if the list has none. */
const listNumber = f.text(MAX_NUMBER_DIGITS)

const SUMMARY = f.struct({
  id: digest,
  /** Equal for the lists of one authority and scope. */
  series: digest,
  number: listNumber,
  /** The number of the list that a delta list extends. */
  base: listNumber,
  /** Unix time in ms. */
  issued: f.count,
  entries: f.count,
  bytes: f.integer(1, MAX_LIST_BYTES)
})

/** What a node needs in order to decide whether to fetch a revocation list. */
export type ListSummary = Readonly<f.Infer<typeof SUMMARY>>

/** The certificate of the authority that has signed a list, followed by its issuers. */
const signer = f.list(f.copiedBytes(MAX_CHAIN_BYTES), MAX_CHAIN_LENGTH)

export const LIST_FRAMES = {
  /** `returned` has lists that one from the receiver has replaced, although it lacks some of their entries. */
  offer: f.struct({ id: f.count, held: f.list(SUMMARY, MAX_LISTS), returned: f.list(SUMMARY, MAX_RETURNED_LISTS) }),
  fetch: f.struct({ id: f.count, list: digest, offset: f.count }),
  /** Only the first part has `signer`. `data` is empty if the sender no longer has the list. */
  part: f.struct({ id: f.count, signer, data: f.copiedBytes(LIST_PART_BYTES) })
}

export type ListMessage = Readonly<f.Tagged<'kind', typeof LIST_FRAMES>>

export const STORED_LIST = f.struct({ der: f.copiedBytes(MAX_LIST_BYTES), signer })

export type StoredList = Readonly<f.Infer<typeof STORED_LIST>>
