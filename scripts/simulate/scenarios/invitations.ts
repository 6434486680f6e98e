/**
 * Checks tickets, renewals and removals against concurrent calls, lost replies, crashes of the issuer and jumps of its
 * clock. The simulated network has no admission, so the hosts call the issuer directly.
 */

import { X509Certificate } from 'node:crypto'
import { decodeReply, decodeTicket, encodeRequest } from '../../../protocols/invitations/codec.ts'
import type { IssuerReply, IssuerRequest } from '../../../protocols/invitations/messages.ts'
import { Issuer } from '../../../src/security/hosts/issuer.ts'
import { contentOf, type ListContent } from '../../../src/system/tls/x509.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { Cluster } from './control-plane/cluster.ts'
import type { Scenario } from './types.ts'

const STEPS = 120
const HOUR_MS = 3_600_000

interface KnownTicket {
  readonly id: string
  readonly secret: Uint8Array
  readonly reusable: boolean
  /** The peers that got a certificate from it. */
  readonly users: Set<string>
  /** Set once a withdrawal is confirmed: the peers that had asked until then. */
  lastApplicants?: ReadonlySet<string>
  readonly applicants: Set<string>
}

interface SimulatedHost {
  readonly peer: string
  readonly serials: Set<string>
  /** Counts the removals that were requested, whether or not they were confirmed. */
  removals: number
}

export const invitations: Scenario = {
  name: 'invitations',
  async play(sim) {
    const cluster = new Cluster({ seed: sim.seed })
    try {
      await new Play(sim, cluster).run()
    } finally {
      await cluster[Symbol.asyncDispose]()
      sim.include({ messages: 0, faults: 0, elapsed: cluster.world.time.now, trace: cluster.world.trace.lines })
    }
  }
}

class Play {
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #hosts: SimulatedHost[] = []
  readonly #tickets: KnownTicket[] = []
  /** The serial numbers whose removal was confirmed. */
  readonly #revoked = new Set<string>()
  /** The checks of replies and lists, in the order in which the issuer produced them. */
  readonly #checks: (() => void)[] = []
  #list: ListContent = { number: 0n, entries: [] }
  #issuer!: Issuer
  #self = ''
  #ahead = 0

  constructor(sim: SimulationRun, cluster: Cluster) {
    this.#sim = sim
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    const { chance } = this.#sim
    for (let i = 0; i < 12; i++)
      this.#hosts.push({ peer: await this.#cluster.peerOf(`host-${i}`), serials: new Set(), removals: 0 })
    await this.#start()
    for (let step = 0; step < STEPS; step++) {
      if (chance.happens(0.2)) this.#invite()
      for (let i = chance.below(3); i > 0; i--) this.#certify(chance.pick(this.#hosts))
      if (chance.happens(0.08)) this.#remove(chance.pick(this.#hosts))
      if (chance.happens(0.05) && this.#tickets.length > 0) this.#withdraw(this.#tickets.at(-1)!)
      if (chance.happens(0.03)) this.#ahead += chance.pick([-2, 2, 1_000]) * HOUR_MS
      await this.#advance(chance.magnitude(0.01, 30))
      if (chance.happens(0.06)) await this.#restart()
    }
    await this.#advance(1_000)
    this.#sim.must(
      this.#hosts.some(({ serials }) => serials.size > 0),
      'a valid ticket admits a host',
      {}
    )
    for (const host of this.#hosts) this.#remove(host)
    await this.#advance(1_000)
    const left = this.#hosts.flatMap(({ serials }) => [...serials]).filter((serial) => !this.#isListed(serial))
    this.#sim.must(left.length === 0, 'every host can be removed', { left })
  }

  async #advance(ms: number): Promise<void> {
    await this.#cluster.advance(ms)
    for (const check of this.#checks.splice(0)) check()
  }

  async #start(): Promise<void> {
    const { peer, services } = await this.#cluster.start('issuer')
    const { host, clock, platform, authority, membership, coalescer, emit } = services
    const addList = async (der: Uint8Array): Promise<void> => void this.#checks.push(() => this.#published(der))
    this.#self = peer
    this.#issuer = new Issuer({
      ...{ host, authority, membership, coalescer, emit, rng: platform.rng, identity: platform.identity },
      name: 'issuer',
      clock: {
        now: () => clock.now() + this.#ahead,
        monotonic: () => clock.monotonic(),
        after: (ms, fn) => clock.after(ms, fn),
        endOfIteration: (fn) => clock.endOfIteration(fn)
      },
      roles: { addList, onList: () => {}, chainOf: () => undefined, knownRoleOf: () => undefined },
      store: () => services.store
    })
    await this.#cluster.run(this.#issuer.start(''))
    // A starting issuer gets its stored list with its own certificate.
    this.#call(peer, { kind: 'certify', name: 'issuer', hasFolder: true }, (reply) => {
      if (reply.kind === 'certify' && reply.list !== undefined) this.#published(reply.list)
    })
  }

  async #restart(): Promise<void> {
    this.#sim.faults++
    this.#cluster.crash('issuer')
    await this.#start()
  }

  /** A crash loses the replies of the calls in flight. */
  #call(peer: string, request: IssuerRequest, check: (reply: IssuerReply) => void): void {
    const { faults } = this.#sim
    this.#sim.messages++
    void this.#issuer.serve(peer, encodeRequest(request)).then((bytes) => {
      if (faults === this.#sim.faults) this.#checks.push(() => check(decodeReply(bytes)))
    })
  }

  #invite(): void {
    const { chance } = this.#sim
    const [role, reusable] = [chance.pick(['web', 'worker']), chance.happens(0.3)]
    this.#call(this.#self, { kind: 'invite', role, reusable, lifetime: HOUR_MS, addresses: ['/a'] }, (reply) => {
      if (reply.kind !== 'invite') return
      const { secret } = decodeTicket(reply.ticket)
      this.#tickets.push({ id: reply.info.id, secret, reusable, users: new Set(), applicants: new Set() })
    })
  }

  #certify(host: SimulatedHost): void {
    const { peer, serials } = host
    const shown = this.#tickets.at(-1 - this.#sim.chance.below(3))
    shown?.applicants.add(peer)
    this.#call(peer, { kind: 'certify', secret: shown?.secret, name: 'host', hasFolder: true }, (reply) => {
      const isMember = serials.size > 0 && host.removals === 0
      this.#sim.must(!isMember || reply.kind === 'certify', 'a member can always renew', { peer, reply })
      if (reply.kind !== 'certify') return
      const serial = new X509Certificate(reply.cert).serialNumber.toLowerCase()
      const { users, reusable, lastApplicants } = this.#tickets.find(({ id }) => serial.includes(id))!
      serials.add(serial)
      this.#sim.must(users.add(peer).size === 1 || reusable, 'a ticket works once', { users: [...users] })
      this.#sim.must(lastApplicants?.has(peer) !== false, 'a withdrawn ticket admits nobody', { peer })
      this.#sim.must(!this.#revoked.has(serial), 'a removed host cannot renew', { peer })
    })
  }

  #remove(host: SimulatedHost): void {
    host.removals++
    this.#call(this.#self, { kind: 'remove', host: host.peer }, ({ kind }) => {
      for (const serial of host.serials) {
        this.#revoked.add(serial)
        this.#sim.must(kind === 'remove' && this.#isListed(serial), 'a removal revokes every certificate', { serial })
      }
    })
  }

  #withdraw(ticket: KnownTicket): void {
    const applicants = new Set(ticket.applicants)
    this.#call(this.#self, { kind: 'withdraw', id: ticket.id, removeHosts: false }, ({ kind }) => {
      if (kind === 'withdraw') ticket.lastApplicants ??= applicants
    })
  }

  #published(der: Uint8Array): void {
    const before = this.#list
    this.#list = contentOf(der)
    const isOrdered = this.#list.entries.length === before.entries.length || this.#list.number > before.number
    this.#sim.must(isOrdered && before.entries.every(({ serial }) => this.#isListed(serial)), 'the list only grows', {})
  }

  #isListed(serial: string): boolean {
    return this.#list.entries.some((entry) => entry.serial === serial)
  }
}
