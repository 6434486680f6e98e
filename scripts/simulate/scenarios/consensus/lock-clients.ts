/** Clients that compete for a lock and check mutual exclusion. All clocks run at the same rate. */

import type { ConsensusLock } from '../../../../src/index.ts'
import { type ClusterHost, type ConsensusCluster, GONE } from './consensus-cluster.ts'

interface Holder {
  readonly clusterHost: ClusterHost
  readonly lock: ConsensusLock
}

/** Lease duration in ms. */
const TTL = 3_000

export class LockClients {
  readonly #cluster: ConsensusCluster
  #holder: Holder | undefined
  #highest = 0

  constructor(cluster: ConsensusCluster) {
    this.#cluster = cluster
  }

  async run(host: number): Promise<void> {
    const { mesh, sim } = this.#cluster
    const { chance } = sim
    for (
      let clusterHost = await this.#cluster.clusterHost(host);
      clusterHost !== undefined;
      clusterHost = await this.#cluster.clusterHost(host)
    ) {
      const constraints = { ttl: chance.pick([300, 1_000, 3_000]), timeout: chance.pick([1_000, 10_000]) }
      const call = clusterHost.registers.lock('door', constraints)
      sim.watch(mesh, `${host} acquires the lock`, call)
      const lock = await Promise.race([call.catch(() => undefined), clusterHost.gone])
      if (lock !== GONE && lock !== undefined) await this.#through({ clusterHost, lock })
      await mesh.sleep(chance.between(0, 500))
    }
  }

  /** Checks that the lock can be acquired again, then tests delayed replies to a holder. */
  async checkInvariants(): Promise<void> {
    const last = await this.#cluster.mesh.run(this.#have(this.#cluster.sim.chance.pick(this.#cluster.hosts), TTL))
    await this.#cluster.mesh.run(last.lock.release({ timeout: 60_000 }))
    this.#holder = undefined
    await this.#delayReply('grant')
    await this.#delayReply('renewal')
  }

  /**
   * Delays the last reply that a holder gets from the leader. The next waiter acquires the lock when the TTL expires,
   * so the holder must not time its lease from that reply.
   */
  async #delayReply(what: 'grant' | 'renewal'): Promise<void> {
    const { mesh, sim, hosts } = this.#cluster
    const { chance } = sim
    const leader = this.#cluster.leaderOf('registers')!
    const [first, next] = chance.shuffled(hosts.filter((i) => i !== leader)) as [number, number]
    const others = hosts.filter((i) => i !== first)
    const had = this.#have(first, TTL)
    had.catch(() => {})
    if (what === 'renewal') {
      await mesh.run(had)
      await mesh.advance(TTL / 3 - 50)
    }
    await mesh.advance(chance.between(0, 250))
    mesh.partition([first], others)
    const passing = [
      had.then((holder) => this.#linger(holder, 3 * TTL)),
      this.#have(next, TTL).then((holder) => this.#linger(holder, 300))
    ]
    const passed = Promise.all(passing)
    passed.catch(() => {})
    await mesh.advance(chance.between(300, what === 'grant' ? 2_000 : 900))
    mesh.heal()
    await mesh.advance(chance.between(0, 400))
    mesh.partition([first], others)
    await mesh.advance(3 * TTL)
    mesh.heal()
    await mesh.run(passed, { limit: 120_000 })
  }

  async #have(host: number, ttl: number): Promise<Holder> {
    const { sim, mesh } = this.#cluster
    const clusterHost = this.#cluster.present(host)!
    const call = clusterHost.registers.lock('door', { ttl, timeout: 60_000 })
    const watched = sim.watch(mesh, `${host} acquires the lock`, call)
    const lock = await call.catch(() => undefined)
    sim.must(lock !== undefined, 'every waiter eventually gets the lock', { host, error: watched.error })
    const holder = { clusterHost, lock: lock! }
    if (holds(holder)) this.#enter(holder)
    return holder
  }

  async #through(holder: Holder): Promise<void> {
    const { mesh, sim } = this.#cluster
    const { chance } = sim
    const { clusterHost, lock } = holder
    // The lock may already have been lost.
    if (!holds(holder)) return
    this.#enter(holder)
    if (chance.happens(0.4)) return this.#linger(holder, chance.between(0, 8_000))
    for (let i = chance.below(6); i > 0; i--) {
      await mesh.sleep(chance.between(0, 600))
      if (!holds(holder)) return
      this.#use(holder)
    }
    this.#holder = undefined
    const released = lock.release({ timeout: chance.pick([1_000, 5_000]) })
    sim.watch(mesh, `${clusterHost.host} releases the lock`, released)
    await Promise.race([released.catch(() => {}), clusterHost.gone])
  }

  /** Holds and renews the lock until it is lost or released. */
  async #linger(holder: Holder, ms: number): Promise<void> {
    const { mesh } = this.#cluster
    for (const end = mesh.now + ms; mesh.now < end && holds(holder); ) {
      await mesh.sleep(100)
      if (holds(holder)) this.#use(holder)
    }
    if (!holds(holder)) return
    this.#holder = undefined
    await Promise.race([holder.lock.release().catch(() => {}), holder.clusterHost.gone])
  }

  #enter(holder: Holder): void {
    const { token } = holder.lock
    const { sim } = this.#cluster
    const other = this.#holder
    sim.must(other === undefined || !holds(other), 'a lock has at most one holder', {
      token,
      host: holder.clusterHost.host,
      other: other?.lock.token,
      otherHost: other?.clusterHost.host
    })
    sim.must(token > this.#highest, 'a later holder’s token is greater', { token, highest: this.#highest })
    this.#highest = token
    this.#holder = holder
  }

  #use({ lock: { token }, clusterHost: { host } }: Holder): void {
    const story = { token, host, highest: this.#highest }
    this.#cluster.sim.must(token === this.#highest, 'the protected resource accepts no stale holder', story)
  }
}

function holds({ clusterHost, lock }: Holder): boolean {
  return clusterHost.lives() && !lock.lost.aborted
}
