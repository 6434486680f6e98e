/** Injects faults into the voters, publishers and subscribers of replicated topics. */

import { VOTER_FAULTS, VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import { checkHistory, checkNothingOwed, findOwed } from './checker.ts'
import { CLIENTS, DISK_CLIENT, PUBLISHER, SUBSCRIBERS, type TopicCluster } from './cluster.ts'

/** A lease lasts 10 s. */
const BEYOND_LEASE_MS = 13_000

/** The group stays available during these, so only the work of a process that they hit may be repeated. */
export const ROUTINE_FAULTS = {
  'change of leader': (nemesis) => nemesis.changeLeader(),
  'deployment of the subscribers': (nemesis) => nemesis.deploy(),
  'stop of the subscribers during a change of leader': (nemesis) => nemesis.stopDuringElection(),
  'loss of a subscriber': (nemesis) => nemesis.loseSubscriber(),
  'loss of the publisher and all subscribers': (nemesis) => nemesis.loseAll()
} satisfies Record<string, (nemesis: Nemesis) => Promise<void>>

export const FAULTS = { ...VOTER_FAULTS, ...ROUTINE_FAULTS }
export type Fault = keyof typeof FAULTS

export class Nemesis extends VoterNemesis {
  readonly #cluster: TopicCluster

  constructor(cluster: TopicCluster) {
    super(cluster, CLIENTS)
    this.#cluster = cluster
  }

  /** Starts the hosts and injects the faults. Throws a `Violation` if a guarantee does not hold. */
  async run(faults: readonly Fault[]): Promise<void> {
    const cluster = this.#cluster
    const { history } = cluster
    for (const host of this.voters) await cluster.start(host)
    await this.recovered()
    for (const host of CLIENTS) await cluster.start(host)
    await cluster.until('subscriptions become ready', async () =>
      history.readings.every((one) => Number.isFinite(one.readyAt))
    )
    cluster.startLoad()
    try {
      for (const fault of faults) await this.#inject(fault)
      const enough = history.accepted + 2
      await cluster.until('publications are accepted', async () => history.accepted >= enough)
      await cluster.stopLoad()
      await this.readAll()
      await cluster.until('the dead letters are listed', async () => {
        await this.#drained()
        return cluster.checkLetters()
      })
    } finally {
      // The history may show why a condition never held.
      checkHistory(history)
    }
  }

  async #inject(fault: Fault): Promise<void> {
    const cluster = this.#cluster
    await this.progress(6)
    cluster.note(fault)
    this.faults++
    cluster.setTroubled(fault in VOTER_FAULTS)
    await FAULTS[fault](this)
    await cluster.heal()
    await this.recovered()
    cluster.setTroubled(false)
  }

  async #drained(): Promise<void> {
    const cluster = this.#cluster
    const { history, observer } = cluster
    const isFinished = (host: number): boolean => {
      const backlogs = observer.replicas.get(host)!.leadership?.consumers.backlogs()
      return backlogs?.every(([, messages]) => messages === 0) === true
    }
    try {
      await cluster.until('every backlog drains after the faults', async () => {
        await cluster.wait(250)
        return this.voters.some(isFinished) && findOwed(history) === undefined
      })
    } finally {
      checkNothingOwed(history)
    }
  }

  async changeLeader(): Promise<void> {
    const cluster = this.#cluster
    const leader = await this.#endLeader()
    await this.progress(4)
    await cluster.start(leader)
  }

  async #endLeader(): Promise<number> {
    const cluster = this.#cluster
    const leader = await this.leader()
    await (cluster.chance.happens(0.5) ? cluster.shutDown(leader) : cluster.crash(leader))
    return leader
  }

  /** Replaces the subscribers in turn, or all at once. */
  async deploy(): Promise<void> {
    const cluster = this.#cluster
    const hosts = cluster.chance.shuffled([DISK_CLIENT, ...SUBSCRIBERS])
    for (const group of cluster.chance.pick([[hosts], hosts.map((host) => [host])])) {
      await cluster.shutDown(...group)
      await this.progress(cluster.chance.pick([0, 3, 12]))
      for (const host of group) await cluster.start(host)
    }
  }

  /** The new leader learns what the members have finished only as they leave, and may be replaced as well. */
  async stopDuringElection(): Promise<void> {
    const cluster = this.#cluster
    const leader = await this.#endLeader()
    await cluster.shutDown(...SUBSCRIBERS)
    await cluster.start(leader)
    await this.recovered()
    if (cluster.chance.happens(0.7)) await this.changeLeader()
    for (const host of SUBSCRIBERS) await cluster.start(host)
  }

  /** It is replaced by a new node, or returns after its lease has lapsed. */
  async loseSubscriber(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const host = chance.pick([DISK_CLIENT, ...SUBSCRIBERS])
    const how = chance.pick(['crash', 'pause', 'isolate'])
    cluster.note(`${how} host ${host}`)
    cluster.trouble(host)
    if (how === 'crash') await this.restart(host)
    else if (how === 'pause') cluster.pause(host)
    else await this.isolate(host, this.voters)
    await cluster.wait(chance.pick([500, 4_000, BEYOND_LEASE_MS]))
    if (chance.happens(0.4)) await this.changeLeader()
  }

  /** Only the group has the publications and the positions. */
  async loseAll(): Promise<void> {
    const cluster = this.#cluster
    await cluster.crash(...SUBSCRIBERS)
    await this.progress(cluster.chance.pick([3, 20]))
    await this.restart(PUBLISHER)
    for (const host of SUBSCRIBERS) await cluster.start(host)
    if (cluster.chance.happens(0.5)) await this.changeLeader()
  }

  protected async disturb(ms: number): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    if (chance.happens(0.5)) {
      const subscriber = chance.pick([DISK_CLIENT, ...SUBSCRIBERS])
      const fault = chance.pick([
        () => this.restart(subscriber),
        () => this.restart(PUBLISHER),
        () => cluster.pause(subscriber),
        () => this.isolate(subscriber, chance.shuffled(this.voters).slice(chance.below(3)))
      ])
      this.faults++
      await fault()
    }
    cluster.disturbLink([...this.voters, ...CLIENTS])
    await cluster.wait(ms)
  }

  /** While subscribers are away, their positions may fill the log. A refusal then shows that the leader works. */
  protected progress(count: number): Promise<void> {
    const { history } = this.#cluster
    const answered = (): number => history.accepted + history.heldBack
    const enough = answered() + count
    return this.#cluster.until('publications are answered', async () => answered() >= enough)
  }

  protected readAll(): Promise<void> {
    return this.#cluster.readFromStart()
  }
}
