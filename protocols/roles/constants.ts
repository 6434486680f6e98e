/** Identifiers and limits of the protocol by which nodes prove their certificates. */

/** Protocol id of the check of a new connection. Uses a raw libp2p stream. */
export const ADMISSION = '/phoenix/admission/1.0.0'
/** Protocol id of the exchange of proofs between admitted peers. Uses links. */
export const ROLES = '/phoenix/roles/1.0.0'

/** The membership entry whose value is the `issued` of the node's current proof. */
export const ROLE_ENTRY = 'role'

/** Starts the bytes that both keys of a proof sign. */
export const PROOF_CONTEXT = 'phoenix-mesh role proof 1\0'

export const Kind = { ask: 0x10, proofs: 0x11 } as const

/** Why a peer is not admitted. The wire code is the index plus 1. */
export const REASONS = ['missing', 'untrusted', 'expired', 'premature', 'revoked', 'invalid'] as const

/** Certificates in a chain, and their total DER bytes. */
export const MAX_CHAIN_LENGTH = 5
export const MAX_CHAIN_BYTES = 16_384
/** A SHA-256 digest. */
export const CHAIN_ID_BYTES = 32
/** Fits an RSA key of 8,192 bits. */
export const MAX_SIGNATURE_BYTES = 1_024
export const MAX_PEER_BYTES = 128
/** Peers in a request, and proofs in a bundle. */
export const MAX_PROOFS = 64
/** Chain ids in a request. */
export const MAX_KNOWN_CHAINS = 32
export const MAX_BUNDLE_BYTES = 49_152

/** Rate limits per peer: proofs that it requests, and renewals that it sends. */
export const ASKED = { burst: 4_096, perSecond: 256 } as const
export const RENEWED = { burst: 8, perSecond: 1 } as const

/** Protocol id of the exchange of revocation lists. Uses links. */
export const LISTS = '/phoenix/revocation-lists/1.0.0'
/** The membership entry whose value is a digest of the node's revocation lists. */
export const LISTS_ENTRY = 'crl'

export const ListKind = { offer: 0x10, fetch: 0x11, part: 0x12 } as const

/** The lists that a node holds, and the replaced ones that it offers to a peer. */
export const MAX_LISTS = 128
export const MAX_RETURNED_LISTS = 8
/** The DER bytes of a list, which fit about 80,000 entries, and of each of its parts but the last. */
export const MAX_LIST_BYTES = 4_194_304
export const LIST_PART_BYTES = 32_768
export const MAX_LIST_FRAME_BYTES = 57_344
/** RFC 5280 allows a list number 20 bytes. */
export const MAX_NUMBER_DIGITS = 64
/** The rate limit of a peer's frames about lists. */
export const LIST_CALLS = { burst: 2_048, perSecond: 64 } as const
