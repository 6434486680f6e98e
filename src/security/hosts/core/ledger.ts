/** The state machine that decides which hosts get a certificate. Times are Unix time in ms. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { HostInfo, JoinRefusal, TicketInfo } from '../../../../protocols/invitations/messages.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const LIFETIME_MS = 30 * DAY_MS
/** Shorter, because a record must outlive its certificate, and such a host leaves one behind at each restart. */
export const DISKLESS_LIFETIME_MS = 7 * DAY_MS
/** The first certificate from a crowded ticket, so that short-lived containers release their records soon. */
const CROWDED_LIFETIME_MS = 3 * HOUR_MS
/** A certificate is renewed after this part of its lifetime. The rest is how long the issuer may be down. */
const RENEWAL_SHARE = 1 / 7
/** A container may have a folder that does not survive it, so the hosts of reusable tickets are not kept forever. */
const ABSENCE_MS = 365 * DAY_MS

export interface LedgerLimits {
  /** The records of one ticket from which it is crowded, and at which it is refused. */
  readonly crowded: number
  readonly full: number
  readonly tickets: number
}

export interface TicketRecord {
  readonly id: string
  /** The SHA-256 of the secret. */
  readonly digest: string
  readonly role: string
  readonly reusable: boolean
  readonly createdBy: string
  readonly createdAt: number
  readonly expiresAt: number
  readonly uses: number
  /** The `restore` of the ledger that created it. */
  readonly restore: string
}

export interface HostRecord {
  readonly peer: string
  readonly name: string
  readonly role: string
  readonly serial: string
  /** The id of the latest ticket that it has used. */
  readonly ticket: string
  /** The ledger's `restore` at its removal, which covers every certificate from before that restore. */
  readonly removedAfter?: string
  readonly hasFolder: boolean
  /** Whether its ticket is reusable. */
  readonly isReplica: boolean
  /** The period of its latest certificate. */
  readonly from: number
  readonly until: number
  readonly seenAt: number
}

/** Sets a row, or deletes it. `revoked` has the time of each revocation by serial number. */
export type LedgerChange =
  | readonly [table: 'tickets', id: string, row: TicketRecord | undefined]
  | readonly [table: 'hosts', peer: string, row: HostRecord | undefined]
  | readonly [table: 'revoked', serial: string, row: number]

/** A peer that asks for a certificate. The digests are SHA-256 in hexadecimal. */
export interface Applicant extends Pick<HostRecord, 'peer' | 'name' | 'hasFolder'> {
  readonly peerDigest: string
  readonly secretDigest: string | undefined
}

export const ticketIdOf = (secretDigest: string): string => secretDigest.slice(0, 12)
/** Without a peer, it is the number under which the ticket itself is revoked. */
const serialOf = (ticket: string, peerDigest = ''): string => `40${ticket}${peerDigest.slice(0, 20)}`
export const ticketOf = (serial: string): string => serial.slice(2, 14)

/**
 * Decisions return changes, which the driver stores and then applies, one decision at a time. Every valid certificate
 * has a record or is revoked, so every host can be removed. A revocation is never deleted.
 */
export class Ledger {
  /** The id of the folder's latest restore. A single-use ticket from before it may have been used since the backup. */
  restore = ''
  readonly #tickets = new Map<string, TicketRecord>()
  readonly #hosts = new Map<string, HostRecord>()
  readonly #revoked = new Map<string, number>()
  readonly #limits: LedgerLimits
  /** The earliest time for the next ticket or revocation, which keeps them in order if the clock goes back. */
  #next = 0

  constructor(limits: LedgerLimits = { crowded: 1_000, full: 10_000, tickets: 10_000 }) {
    this.#limits = limits
  }

  get hosts(): ReadonlyMap<string, HostRecord> {
    return this.#hosts
  }

  get revoked(): ReadonlyMap<string, number> {
    return this.#revoked
  }

  apply(changes: readonly LedgerChange[]): void {
    const tables = { tickets: this.#tickets, hosts: this.#hosts, revoked: this.#revoked }
    for (const [name, key, row] of changes) {
      const table: Map<string, unknown> = tables[name]
      if (row === undefined) table.delete(key)
      else table.set(key, row)
      if (name !== 'hosts') this.#next = Math.max(this.#next, 1 + (name === 'revoked' ? row : (row?.createdAt ?? 0)))
    }
  }

  // ---- certificates ------------------------------------------------------------------------------------------------

  /**
   * A member renews, and moves to any other valid ticket that it shows. A removed host needs a ticket that is newer than
   * its removal.
   */
  certify(applicant: Applicant, now: number): LedgerChange[] | JoinRefusal {
    const known = this.#hosts.get(applicant.peer)
    const removedAt = known && this.#revoked.get(known.serial)
    const ticket = this.ticketFor(applicant, now)
    if (known !== undefined && removedAt === undefined) {
      if (typeof ticket === 'string' || ticket.id === known.ticket) return [['hosts', known.peer, renewed(known, now)]]
      // The serial number stays, so that a new ticket at each deployment does not lengthen the revocation list.
      if (ticket.role === known.role) return this.#add({ ...renewed(known, now), ticket: ticket.id })
    }
    const createdAt = this.#tickets.get(ticketIdOf(applicant.secretDigest ?? ''))?.createdAt ?? 0
    if (createdAt < (removedAt ?? 0)) return 'removed'
    if (typeof ticket === 'string') return ticket
    return this.#admit(applicant, ticket, known, now)
  }

  #admit(
    applicant: Applicant,
    { id, role }: TicketRecord,
    former: HostRecord | undefined,
    now: number
  ): LedgerChange[] | 'full' {
    const records = this.hostsOf(id).length
    if (records >= this.#limits.full) return 'full'
    const { peer, name, hasFolder, peerDigest } = applicant
    const until = now + (records >= this.#limits.crowded ? CROWDED_LIFETIME_MS : lifetimeOf(applicant))
    const serial = serialOf(id, peerDigest)
    return [
      ...this.remove(former === undefined ? [] : [former], now),
      ...this.#add({ peer, name, hasFolder, serial, ticket: id, role, from: now, until, seenAt: now })
    ]
  }

  ticketFor({ secretDigest, peerDigest }: Applicant, now: number): TicketRecord | JoinRefusal {
    if (secretDigest === undefined) return 'unknown'
    const id = ticketIdOf(secretDigest)
    if (this.#revoked.has(serialOf(id, peerDigest))) return 'removed'
    const ticket = this.#tickets.get(id)
    if (ticket?.digest !== secretDigest) return 'wrong'
    const { state } = this.describeTicket(ticket, now)
    return state === 'valid' ? ticket : state
  }

  /** Records a genuine certificate that a host has shown. An issuer that was restored from a backup may not know it. */
  adopt(host: Omit<HostRecord, 'isReplica'>): LedgerChange[] {
    const known = this.#hosts.get(host.peer)
    if (this.#revoked.has(host.serial)) return []
    // A host whose record was pruned could not be removed meanwhile, so it may not return.
    if (known === undefined) return host.until > host.seenAt ? this.#add(host) : []
    if (known.removedAfter === this.restore) return this.revoke([host.serial], host.seenAt)
    if (known.serial !== host.serial) return [...this.revoke([known.serial], host.seenAt), ...this.#add(host)]
    return host.until > known.until ? [['hosts', host.peer, { ...known, from: host.from, until: host.until }]] : []
  }

  #add(host: Omit<HostRecord, 'isReplica'>): LedgerChange[] {
    const ticket = this.#tickets.get(host.ticket)
    const added: LedgerChange = ['hosts', host.peer, { ...host, isReplica: ticket?.reusable === true }]
    return ticket === undefined ? [added] : [added, ['tickets', ticket.id, { ...ticket, uses: ticket.uses + 1 }]]
  }

  seen(peer: string, now: number): LedgerChange[] {
    const host = this.#hosts.get(peer)
    return host === undefined ? [] : [['hosts', peer, { ...host, seenAt: now }]]
  }

  // ---- management --------------------------------------------------------------------------------------------------

  /** Throws `ERR_LIMIT`. Each inviter has a limit of its own. */
  invite(ticket: TicketRecord): LedgerChange[] {
    const { tickets } = this.#limits
    if (this.#validTicketsOf(new Set([ticket.createdBy]), ticket.createdAt).length >= tickets)
      throw new MeshError('ERR_LIMIT', `This host has ${tickets} valid tickets. Withdraw some, or use a reusable one.`)
    return [['tickets', ticket.id, { ...ticket, createdAt: Math.max(this.#next, ticket.createdAt) }]]
  }

  /** Also withdraws the tickets that the hosts have created, which would let them back in. */
  remove(hosts: readonly HostRecord[], now: number): LedgerChange[] {
    const tickets = this.#validTicketsOf(new Set(hosts.map(({ peer }) => peer)), now)
    return [
      ...hosts.map((host): LedgerChange => ['hosts', host.peer, { ...host, removedAfter: this.restore }]),
      ...this.revoke([...hosts.map(({ serial }) => serial), ...tickets.map(({ id }) => serialOf(id))], now)
    ]
  }

  /** Throws `ERR_CONFIG` for an unknown id. */
  withdraw(id: string, now: number): LedgerChange[] {
    if (!this.#tickets.has(id) && this.hostsOf(id).length === 0)
      throw new MeshError('ERR_CONFIG', `There is no ticket with the id ${id}. \`phoenix tickets\` lists them.`)
    return this.revoke([serialOf(id)], now)
  }

  revoke(serials: Iterable<string>, now: number): LedgerChange[] {
    return [...serials]
      .filter((serial) => !this.#revoked.has(serial))
      .map((serial) => ['revoked', serial, Math.max(this.#next, now)])
  }

  /** Deletes old tickets, and the records of containers whose certificates have expired. */
  prune(now: number): LedgerChange[] {
    const changes: LedgerChange[] = []
    for (const { id, expiresAt } of this.#tickets.values())
      if (now - expiresAt > DAY_MS) changes.push(['tickets', id, undefined])
    for (const hosts of Map.groupBy(this.#hosts.values(), ({ ticket }) => ticket).values()) {
      for (const [rank, { peer, until, hasFolder, isReplica }] of hosts.sort((a, b) => b.until - a.until).entries()) {
        const isSurplus = rank >= this.#limits.crowded || (isReplica && now - until > ABSENCE_MS)
        if (until <= now && (!hasFolder || isSurplus)) changes.push(['hosts', peer, undefined])
      }
    }
    return changes
  }

  // ---- queries -----------------------------------------------------------------------------------------------------

  /**
   * The host with this peer ID, or the one with this name and its unlisted namesakes. Throws `ERR_CONFIG` if there is
   * none, or if several listed hosts have the name.
   */
  find(host: string, isOnline: (peer: string) => boolean, now: number): HostRecord[] {
    const exact = this.#hosts.get(host)
    const found = exact === undefined ? [...this.#hosts.values()].filter(({ name }) => name === host) : [exact]
    if (found.length === 0)
      throw new MeshError('ERR_CONFIG', `There is no host "${host}". \`phoenix hosts --all\` lists them.`)
    const listed = found.filter((one) => this.isListed(one, isOnline(one.peer), now)).map(({ peer }) => peer)
    if (listed.length <= 1) return found
    const message = `${listed.length} hosts are named "${host}", so none was removed. Give a peer ID: ${listed.join(', ')}.`
    throw new MeshError('ERR_CONFIG', message)
  }

  /** False for a removed host, and for a container that has probably ended. */
  isListed({ serial, hasFolder, isReplica, seenAt }: HostRecord, isOnline: boolean, now: number): boolean {
    return !this.#revoked.has(serial) && (isOnline || (hasFolder && (!isReplica || now - seenAt < HOUR_MS)))
  }

  hostsOf(ticket: string): HostRecord[] {
    return [...this.#hosts.values()].filter((host) => host.ticket === ticket)
  }

  describeHost(host: HostRecord, isOnline: boolean, now: number): HostInfo {
    const { peer: peerId, name, role, until: expiresAt } = host
    const removedAt = this.#revoked.get(host.serial)
    const online = isOnline && removedAt === undefined
    const lastSeenAt = online ? now : host.seenAt
    return { peerId, name, role, online, lastSeenAt, expiresAt, ticket: host.ticket, removedAt }
  }

  tickets(now: number): TicketInfo[] {
    const tickets = [...this.#tickets.values()].sort((a, b) => a.createdAt - b.createdAt)
    return tickets.map((ticket) => this.describeTicket(ticket, now))
  }

  describeTicket({ id, role, reusable, uses, expiresAt, restore }: TicketRecord, now: number): TicketInfo {
    const info = { id, role, reusable, uses, expiresAt }
    if (this.#revoked.has(serialOf(id))) return { ...info, state: 'withdrawn' }
    if (!reusable && uses > 0) return { ...info, state: 'used' }
    if (expiresAt <= now) return { ...info, state: 'expired' }
    return { ...info, state: reusable || restore === this.restore ? 'valid' : 'withdrawn' }
  }

  #validTicketsOf(inviters: ReadonlySet<string>, now: number): TicketRecord[] {
    return [...this.#tickets.values()].filter(
      (ticket) => inviters.has(ticket.createdBy) && this.describeTicket(ticket, now).state === 'valid'
    )
  }
}

/** A certificate from the future was issued under a wrong clock. Its end is kept, because the record must outlive it. */
export function renewed(host: HostRecord, now: number): HostRecord {
  const { from, until } = host
  const isDue = now < from || now - from >= (until - from) * RENEWAL_SHARE
  return { ...host, seenAt: now, ...(isDue && { from: now, until: Math.max(until, now + lifetimeOf(host)) }) }
}

function lifetimeOf({ hasFolder }: { hasFolder: boolean }): number {
  return hasFolder ? LIFETIME_MS : DISKLESS_LIFETIME_MS
}
