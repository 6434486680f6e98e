import type { Snapshot } from '../../../../src/consensus/core/raft/types.ts'
import { EventSchedule } from '../../event-schedule.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type Command, encode } from './commands.ts'
import { draw, type Setting } from './fault-profile.ts'
import { History } from './history.ts'
import { Host, TICK } from './host.ts'
import { InvariantChecker } from './invariant-checker.ts'
import { Network } from './network.ts'
import { QuorumChecker } from './quorum-checker.ts'

/** A simulated Raft group with spare hosts, and clients that may contact any host. */
export class Cluster {
  readonly trace: string[] = []
  messages = 0
  faults = 0
  readonly hosts: Host[]
  readonly network: Network
  readonly auditor: InvariantChecker
  readonly history = new History()
  readonly setting: Setting
  readonly chance: SeededRandom
  readonly #schedule = new EventSchedule()
  #contexts = 0

  constructor(sim: SimulationRun) {
    const { chance } = sim
    this.chance = chance
    this.auditor = new InvariantChecker(sim)
    const quorums = new QuorumChecker(sim)
    this.setting = draw(chance)
    const { profile, speeds, options } = this.setting
    const ids = Array.from({ length: this.setting.hosts }, (_, i) => `n${i}`)
    this.network = new Network(ids, this.after.bind(this), chance, (message) => {
      const { kind, from, to, term } = message
      this.trace.push(`${this.#schedule.now} ${from} > ${to}: ${kind} in ${term}`)
      quorums.delivered(message)
      this.#host(to)?.handle({ kind: 'receive', message })
    })
    const voters = ids.slice(0, this.setting.voters)
    const configuration = { voters, outgoing: [], learners: [] }
    const around = {
      after: this.after.bind(this),
      chance,
      auditor: this.auditor,
      quorums,
      history: this.history,
      options,
      registerOf: (node: string) => this.#host(node)?.up,
      send: this.network.send.bind(this.network),
      note: this.note.bind(this)
    }
    this.note(`${profile}: voters ${voters.join()} of ${ids.join()}`)
    this.hosts = ids.map((id) => {
      // Hosts outside the initial group start with an empty configuration.
      const first = voters.includes(id) ? configuration : { voters: [], outgoing: [], learners: [] }
      const snapshot: Snapshot = { index: 0, term: 0, configuration: first, data: new Uint8Array(0) }
      return new Host(id, snapshot, chance.pick(speeds), around)
    })
  }

  get elapsed(): number {
    return this.#schedule.now
  }

  note(text: string): void {
    this.trace.push(`${this.#schedule.now} # ${text}`)
  }

  run(ms: number): void {
    this.#schedule.run(Math.ceil(ms))
  }

  /** Schedules work in whole ms, at least 1, so that events can coincide but always follow their cause. */
  after(delay: number, work: () => void): void {
    this.#schedule.after(Math.max(1, Math.round(delay)), work)
  }

  /** Restarts crashed hosts and heals the network. */
  clear(): void {
    const { network, hosts } = this
    network.heal()
    network.loss = network.doubling = 0
    network.slowest = 10
    for (const host of hosts) {
      host.slowest = 8
      host.pace = TICK
      if (host.raft === undefined) host.start()
    }
  }

  /** Returns the hosts that consider themselves leader. */
  leaders(): Host[] {
    return this.hosts.filter(({ status }) => status?.role === 'leader')
  }

  /** Proposes several writes and returns the last index. Some clients do not wait for the result. */
  propose(host: Host): number | undefined {
    const { chance, history } = this
    const commands = Array.from({ length: 1 + chance.below(3) }, () => this.#command(host))
    let last: number | undefined
    history.proposes(host.id, commands, () => {
      const effect = host.handle({ kind: 'propose', data: commands.map(encode) })[0]
      if (effect?.kind !== 'accepted') return undefined
      last = effect.index + commands.length - 1
      return effect
    })
    const given = last
    if (given !== undefined && chance.happens(0.1))
      this.after(chance.between(1, 100), () => history.givesUp(host.id, given))
    return given
  }

  /** Values are unique, so that each read identifies its write. */
  #command(host: Host): Command {
    const { chance, setting } = this
    const key = chance.pick(setting.keys)
    const value = ++this.messages
    if (chance.happens(0.7)) return ['write', key, value]
    return ['cas', key, chance.happens(0.1) ? chance.below(value) : host.register.get(key), value]
  }

  /**
   * Requests a read index from the leader for a client on any host. That host serves the read once it has caught up.
   */
  read(leader: Host): void {
    if (leader.raft === undefined) return
    const { chance, history, auditor } = this
    const reader = chance.happens(0.5) ? leader : chance.pick(this.hosts)
    const context = ++this.#contexts
    auditor.readBegins(context)
    history.readBegins(context, reader.id, chance.pick(this.setting.keys))
    for (const { kind } of leader.handle({ kind: 'read', context })) {
      if (kind !== 'refused') continue
      auditor.readAbandoned(context)
      history.readAbandoned(context)
    }
  }

  #host(id: string): Host | undefined {
    return this.hosts.find((host) => host.id === id)
  }
}
