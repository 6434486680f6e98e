/** Driver of the ledger on the node that created the mesh: stores its changes, and answers the calls of hosts. */

import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { decodeRequest, encodeReply, encodeTicket } from '../../../protocols/invitations/codec.ts'
import { CALLS, MAX_ADDRESSES, SECRET_BYTES } from '../../../protocols/invitations/constants.ts'
import type {
  HostInfo,
  IssuerReply,
  IssuerRequest,
  ReplyOf,
  RequestOf
} from '../../../protocols/invitations/messages.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { Limiter } from '../../base/limiter.ts'
import type { Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import type { Store } from '../../storage/types.ts'
import type { FeatureContext } from '../../telemetry/feature-context.ts'
import type { Authorizer } from '../authorization/authorizer.ts'
import { type HostKey, isHost } from '../keys/host-key.ts'
import type { Roles } from '../roles/roles.ts'
import { type HostRecord, Ledger, type LedgerChange, renewed, ticketIdOf } from './core/ledger.ts'
import { digestOf } from './digests.ts'
import { MeshAuthority } from './mesh-authority.ts'
import type { HostEvent } from './types.ts'

const LEDGER_PREFIX = 'hosts/ledger1/'
const PRUNE_MS = 600_000
const LOOPBACK = /^\/(ip4\/127\.|ip6\/::1\/)/

export interface IssuerComponents extends Pick<FeatureContext<HostEvent>, 'clock' | 'rng' | 'coalescer' | 'emit'> {
  readonly name: string
  readonly host: Pick<FeatureContext['host'], 'peer' | 'addresses' | 'isConnected'>
  readonly identity: HostKey
  readonly roles: Pick<Roles, 'addList' | 'onList' | 'chainOf' | 'knownRoleOf'>
  readonly authority: Pick<Authorizer, 'policy' | 'refusalOfHost'>
  readonly membership: Pick<Membership, 'member' | 'subscribe'>
  store(): Store
}

/** Nothing is answered before it is on disk, and each decision sees the changes of all earlier ones. */
export class Issuer {
  readonly #components: IssuerComponents
  readonly #ledger = new Ledger()
  readonly #authority: MeshAuthority
  readonly #decisions = new Limiter(1)
  readonly #calls: PeerQuota
  #timer: Timer | undefined
  /** The issuer's own record, which is not in the ledger, because it cannot be removed. */
  #own: HostRecord
  #list: Uint8Array | undefined

  constructor(components: IssuerComponents) {
    const { host, clock, identity, name } = components
    this.#components = components
    this.#authority = new MeshAuthority(host.peer, identity)
    this.#calls = new PeerQuota(CALLS, clock.monotonic())
    const period = { from: 0, until: 0, seenAt: 0 }
    this.#own = {
      peer: host.peer,
      name,
      role: 'issuer',
      serial: '02',
      ticket: '',
      hasFolder: true,
      isReplica: false,
      ...period
    }
  }

  async start(restore: string): Promise<void> {
    this.#ledger.restore = restore
    const { store, roles, membership } = this.#components
    for await (const [key, value] of store().entries(LEDGER_PREFIX))
      this.#ledger.apply([[...key.slice(LEDGER_PREFIX.length).split('/'), unpack(value)] as unknown as LedgerChange])
    if (this.#ledger.revoked.size > 0) this.#list = this.#authority.listOf(this.#ledger.revoked)
    // After a restore, the members know the hosts and the removals that the backup lacks.
    roles.onList = ({ serials }) => this.#inBackground((now) => this.#ledger.revoke(serials, now))
    membership.subscribe(({ kind, member: { record } }) => {
      if (kind === 'member-up') this.#inBackground((now) => this.#adopt(roles.chainOf(record.peer)?.[0], now))
      else if (kind === 'member-down') this.#inBackground((now) => this.#ledger.seen(record.peer, now))
    })
    this.#pruneLater()
  }

  /** Prunes as of the start of the wait, so that hosts can first renew what expired while the issuer was down or asleep. */
  #pruneLater(): void {
    const { clock } = this.#components
    const since = clock.now()
    this.#timer = clock.after(PRUNE_MS, () => {
      this.#inBackground((now) => this.#ledger.prune(Math.min(since, now)))
      this.#pruneLater()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Answers an encoded request of an authenticated peer, or of this node. Never rejects. */
  async serve(peer: string, bytes: Uint8Array): Promise<Uint8Array> {
    const { host, clock } = this.#components
    try {
      // The connection gate limits the others, which get one call for each connection.
      if (host.isConnected(peer) && !this.#calls.take(peer, 1, clock.monotonic()))
        throw new MeshError('ERR_LIMIT', `The issuer takes ${CALLS.perSecond} calls a second from each host.`)
      const request = decodeRequest(bytes)
      return encodeReply(await this.#decisions.run(() => this.#answer(peer, request, Math.floor(clock.now()))))
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      return encodeReply({ kind: 'error', code, message })
    }
  }

  async #answer(peer: string, request: IssuerRequest, now: number): Promise<IssuerReply> {
    if (request.kind === 'certify') return this.#certify(peer, request, now)
    this.#authorize(peer)
    const ledger = this.#ledger
    switch (request.kind) {
      case 'invite':
        return this.#invite(peer, request, now)
      case 'hosts':
        return { kind: 'hosts', hosts: this.#hosts(request.all, now) }
      case 'tickets':
        return { kind: 'tickets', tickets: ledger.tickets(now) }
      case 'remove':
        return { kind: 'remove', hosts: await this.#remove(peer, this.#find(request.host, now), [], now) }
      case 'withdraw': {
        const hosts = request.removeHosts ? ledger.hostsOf(request.id) : []
        return { kind: 'withdraw', hosts: await this.#remove(peer, hosts, ledger.withdraw(request.id, now), now) }
      }
    }
  }

  /** A mesh without rules allows everything else, so there the role's name decides. */
  #authorize(peer: string): void {
    const { roles, authority } = this.#components
    if (peer === this.#own.peer) return
    const role = roles.knownRoleOf(peer)
    const { open } = authority.policy
    if (role !== undefined && (open ? role === 'admin' : !authority.refusalOfHost('admin', peer, 'hosts'))) return
    const admin = open ? 'with the role "admin"' : 'that the access rules allow "admin" on "hosts"'
    throw new MeshError('ERR_FORBIDDEN', `Hosts and tickets are managed on the issuer, or on a host ${admin}.`)
  }

  async #certify(
    peer: string,
    { secret, certificate, name, hasFolder }: RequestOf<'certify'>,
    now: number
  ): Promise<IssuerReply> {
    const { coalescer, emit } = this.#components
    if (peer === this.#own.peer) return this.#certificateOf((this.#own = renewed(this.#own, now)))
    if (!isHost(peer)) throw new MeshError('ERR_IDENTITY', 'A host needs an Ed25519 identity.')
    await this.#commit(this.#adopt(certificate, now, peer))
    const before = this.#ledger.hosts.get(peer)
    const applicant = { peer, name, hasFolder, peerDigest: digestOf(peer), secretDigest: secret && digestOf(secret) }
    const outcome = this.#ledger.certify(applicant, now)
    if (typeof outcome === 'string') {
      coalescer.note(`host ${outcome}`, 0, (count) => emit({ kind: 'host-refused', peer, reason: outcome, count }))
      return { kind: 'refused', reason: outcome }
    }
    await this.#commit(outcome)
    const host = this.#ledger.hosts.get(peer)!
    if (host.serial !== before?.serial) emit({ kind: 'host-joined', peer, name, role: host.role, ticket: host.ticket })
    const isOther = secret !== undefined && ticketIdOf(digestOf(secret)) !== host.ticket
    const ticket = isOther && this.#ledger.ticketFor(applicant, now)
    return { ...this.#certificateOf(host), ignored: typeof ticket === 'string' ? ticket : undefined }
  }

  /** A newcomer gets the list with its certificate, so that it never admits a removed host. */
  #certificateOf(host: HostRecord): ReplyOf<'certify'> {
    const list = this.#components.host.isConnected(host.peer) ? undefined : this.#list
    return { kind: 'certify', cert: this.#authority.certificateOf(host).toString(), ca: this.#authority.ca, list }
  }

  /** Certificates are public, so one without a proof counts only if it is that of its `sender`. */
  #adopt(der: Uint8Array | undefined, now: number, sender?: string): LedgerChange[] {
    const host = der && this.#authority.recordOf(der, now)
    if (host === undefined || host.peer === this.#own.peer) return []
    return host.peer === (sender ?? host.peer) ? this.#ledger.adopt(host) : []
  }

  async #invite(by: string, request: RequestOf<'invite'>, now: number): Promise<IssuerReply> {
    const { role, reusable, lifetime } = request
    if (role === this.#own.role) throw invalidOption('role', `another name than "${role}", which is the first node's`)
    if (!this.#authority.canCertify({ ...this.#own, role }))
      throw invalidOption('role', `a name such as worker, team-a.web or spiffe://example/worker, not "${role}"`)
    const addresses = request.addresses.length > 0 ? request.addresses : this.#addresses()
    const secret = this.#components.rng.bytes(SECRET_BYTES)
    const digest = digestOf(secret)
    const expiresAt = now + lifetime
    const record = {
      id: ticketIdOf(digest),
      digest,
      role,
      reusable,
      createdBy: by,
      createdAt: now,
      expiresAt,
      uses: 0,
      restore: this.#ledger.restore
    }
    await this.#commit(this.#ledger.invite(record))
    this.#components.emit({ kind: 'ticket-created', ticket: record.id, role, by })
    const ticket = encodeTicket({ secret, issuer: this.#own.peer, expiresAt, addresses })
    return { kind: 'invite', ticket, addresses, info: this.#ledger.describeTicket(record, now) }
  }

  /** A relay serves only members, and loopback would lead a newcomer to its own machine. */
  #addresses(): string[] {
    const direct = this.#components.host.addresses().filter((address) => !address.includes('/p2p-circuit'))
    if (direct.length === 0) throw invalidOption('listen', 'set on the issuer, because new hosts dial it')
    const outward = direct.filter((address) => !LOOPBACK.test(address))
    return (outward.length > 0 ? outward : direct).slice(0, MAX_ADDRESSES).map((one) => one.split('/p2p/')[0]!)
  }

  #hosts(all: boolean, now: number): HostInfo[] {
    const ledger = this.#ledger
    const others = [...ledger.hosts.values()]
      .filter((host) => all || ledger.isListed(host, this.#isOnline(host.peer), now))
      .map((host) => ledger.describeHost(host, this.#isOnline(host.peer), now))
      .sort((a, b) => a.name.localeCompare(b.name))
    return [{ ...ledger.describeHost(this.#own, true, now), ticket: undefined }, ...others]
  }

  #find(host: string, now: number): HostRecord[] {
    if (host === this.#own.peer || host === this.#own.name)
      throw new MeshError(
        'ERR_CONFIG',
        `"${host}" is the issuer, which cannot be removed. Give another name or peer ID.`
      )
    return this.#ledger.find(host, this.#isOnline, now)
  }

  async #remove(by: string, hosts: HostRecord[], more: LedgerChange[], now: number): Promise<HostInfo[]> {
    // The caller would lose its connection before the reply.
    if (hosts.some(({ peer }) => peer === by))
      throw new MeshError('ERR_CONFIG', 'A host cannot remove itself, so nothing has changed. Run this on the issuer.')
    const members = hosts.filter(({ serial }) => !this.#ledger.revoked.has(serial))
    await this.#commit([...more, ...this.#ledger.remove(hosts, now)])
    for (const { peer, name } of members) this.#components.emit({ kind: 'host-removed', peer, name, by })
    return (members.length > 0 ? members : hosts).map((host) => this.#ledger.describeHost(host, false, now))
  }

  readonly #isOnline = (peer: string): boolean => {
    const { host, membership } = this.#components
    const state = membership.member(peer)?.state
    return state === undefined ? host.isConnected(peer) : state === 'alive' || state === 'suspect'
  }

  /** A change that cannot be stored is decided again on the next occasion: a renewal, a connection or a pruning. */
  #inBackground(decide: (now: number) => LedgerChange[]): void {
    this.#decisions.run(() => this.#commit(decide(Math.floor(this.#components.clock.now())))).catch(() => {})
  }

  async #commit(changes: readonly LedgerChange[]): Promise<void> {
    if (changes.length === 0) return
    const { store, roles } = this.#components
    const revokes = changes.some(([table]) => table === 'revoked')
    const writes = changes.map(([table, key, row]) => ({
      key: `${LEDGER_PREFIX}${table}/${key}`,
      value: row === undefined ? undefined : Uint8Array.from(pack(row))
    }))
    // A removal may use the whole reserve of a full disk.
    await store().write(writes, revokes ? 'drain' : 'normal')
    this.#ledger.apply(changes)
    if (revokes) await roles.addList((this.#list = this.#authority.listOf(this.#ledger.revoked)))
  }
}
