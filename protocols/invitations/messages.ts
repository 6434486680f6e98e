/** Tickets, and the requests and replies of a mesh's issuer. Times are Unix time in ms. */

import * as f from '../envelope/control/fields.ts'
import { MAX_CHAIN_BYTES } from '../roles/constants.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_ROLE_BYTES, REFUSALS, SECRET_BYTES } from './constants.ts'

const peer = f.matching(/^[1-9A-HJ-NP-Za-km-z]{40,128}$/)
const hostName = f.matching(/^\P{Cc}{1,128}$/u)
const role = f.name(MAX_ROLE_BYTES)
const secret = f.copiedBytes(SECRET_BYTES, SECRET_BYTES)
/** Multiaddrs without a peer ID. */
const addresses = f.list(f.name(MAX_ADDRESS_BYTES), MAX_ADDRESSES)
/** In the range of a `Date`. */
const time = f.integer(0, 8.64e15)
const pem = f.text(MAX_CHAIN_BYTES)

export const TICKET = f.struct({ secret, issuer: peer, expiresAt: time, addresses })
export type Ticket = Readonly<f.Infer<typeof TICKET>>

export type JoinRefusal = (typeof REFUSALS)[number]

/** A host that has joined with a ticket, or the issuer. Times are Unix time in ms. */
export interface HostInfo {
  peerId: string
  /** The name with which the host joined. */
  name: string
  role: string
  /** Whether the host is in the issuer's view of the mesh. */
  online: boolean
  lastSeenAt: number
  /** The end of its certificate, unless the host renews it. */
  expiresAt: number
  /** The id of its ticket. The issuer has none. */
  ticket?: string | undefined
  removedAt?: number | undefined
}

/** A ticket without its secret. */
export interface TicketInfo {
  id: string
  role: string
  reusable: boolean
  state: 'valid' | 'used' | 'expired' | 'withdrawn'
  /** How many hosts have joined with it. */
  uses: number
  /** Unix time in ms. */
  expiresAt: number
}

const HOST: f.Field<HostInfo> = f.map({
  peerId: peer,
  name: hostName,
  role,
  online: f.flag,
  lastSeenAt: time,
  expiresAt: time,
  ticket: f.optional(f.string),
  removedAt: f.optional(time)
})

const TICKET_INFO: f.Field<TicketInfo> = f.map({
  id: f.string,
  role,
  reusable: f.flag,
  state: f.oneOf(['valid', 'used', 'expired', 'withdrawn']),
  uses: f.count,
  expiresAt: time
})

export const REQUEST = f.variant('kind', {
  /** Joins or renews. The connection identifies the host, so only a newcomer needs the secret. */
  certify: f.map({
    secret: f.optional(secret),
    certificate: f.optional(f.copiedBytes(MAX_CHAIN_BYTES)),
    name: hostName,
    hasFolder: f.flag
  }),
  /** `lifetime` is in ms. Without `addresses`, the ticket has the issuer's own. */
  invite: f.map({ role, reusable: f.flag, lifetime: f.integer(1, 2 ** 40), addresses }),
  hosts: f.map({ all: f.flag }),
  remove: f.map({ host: hostName }),
  tickets: f.map({}),
  withdraw: f.map({ id: f.string, removeHosts: f.flag })
})

/** A successful reply has the kind of its request. */
export const REPLY = f.variant('kind', {
  /** `list` is the revocation list in DER, for a host that may not have it. `ignored` says why a ticket is unusable. */
  certify: f.map({ cert: pem, ca: pem, list: f.optional(f.bytes()), ignored: f.lenient(f.oneOf(REFUSALS)) }),
  invite: f.map({ ticket: f.string, addresses, info: TICKET_INFO }),
  hosts: f.map({ hosts: f.array(HOST) }),
  remove: f.map({ hosts: f.array(HOST) }),
  tickets: f.map({ tickets: f.array(TICKET_INFO) }),
  withdraw: f.map({ hosts: f.array(HOST) }),
  refused: f.map({ reason: f.oneOf(REFUSALS) }),
  error: f.map({ code: f.string, message: f.string })
})

export type IssuerRequest = Readonly<f.Infer<typeof REQUEST>>
export type IssuerReply = Readonly<f.Infer<typeof REPLY>>
export type RequestOf<Kind> = Extract<IssuerRequest, { kind: Kind }>
export type ReplyOf<Kind> = Extract<IssuerReply, { kind: Kind }>
