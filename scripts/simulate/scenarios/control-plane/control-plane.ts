/** Forms a control plane by count under faults, and then replaces one of its voters. */

import type { Announcement } from '../../../../protocols/consensus/announcement.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { Cluster, type ClusterNode } from './cluster.ts'

const REPLACE_AFTER_MS = 15_000
/** Above the time for abandoning a proposal, and for membership to recover from a partition. */
const LIMIT_MS = 240_000

export const controlPlane: Scenario = {
  name: 'control-plane',
  async play(sim) {
    const play = new Play(sim)
    const { world } = play.cluster
    try {
      await play.form()
      await play.restartAll()
      await play.replace()
    } finally {
      await play.cluster[Symbol.asyncDispose]()
      sim.include({ messages: 0, faults: 0, elapsed: world.time.now, trace: world.trace.lines })
    }
  }
}

class Play {
  readonly cluster: Cluster
  readonly #sim: SimulationRun
  readonly #expect: number
  readonly #labels: string[]
  /** The labels of the founders that have announced each proposal. */
  readonly #accepted = new Map<string, Set<string>>()
  readonly #ids = new Set<string>()
  readonly #notes: string[] = []
  /** A founder fails once this many announcements have carried a proposal. */
  #countdown: number
  #victim: string | undefined
  #foundedEarly = false

  constructor(sim: SimulationRun) {
    const { chance, seed } = sim
    this.#sim = sim
    this.cluster = new Cluster({ seed, ...sim.network(0.01) })
    this.#expect = chance.pick([3, 3, 3, 5])
    this.#labels = Array.from({ length: this.#expect + 1 + chance.below(3) }, (_, i) => `node-${i}`)
    this.#countdown = chance.happens(0.5) ? 1 : 1 + chance.below(2 * this.#expect)
    this.cluster.onAnnounce = (label, announcement, peer) => this.#observe(label, announcement, peer)
  }

  /** A founder crashes, vanishes or is cut off at a random step of the agreement. */
  async form(): Promise<void> {
    const { cluster } = this
    const { chance } = this.#sim
    for (const label of chance.shuffled(this.#labels)) {
      await this.#start(label)
      if (this.#countdown > 0 && chance.happens(0.3)) await this.#advanceUntilVictim(chance.between(0, 800))
      if (this.#victim !== undefined) break
    }
    await this.#advanceUntilVictim(LIMIT_MS)
    await this.#fail(this.#victim)
    await this.#startMissing()
    await this.#until('every node joins the group', () => this.#nodes.every((one) => idOf(one) !== undefined))
    await this.#note()
    this.#sim.must(cluster.leader!.node.controlPlane().voters.length === this.#expect, 'the group has `expect` voters')
  }

  /** The stored id must survive a power loss, and a late node with an empty disk must not found its own group. */
  async restartAll(): Promise<void> {
    for (const label of this.#labels) this.cluster.crash(label)
    this.#sim.faults++
    await this.#startMissing()
    await this.#note()
    const late = await this.cluster.start('late', { controlPlane: { expect: 1 } })
    await this.#until('a late node joins the group', () => idOf(late) !== undefined)
    await this.cluster.stop('late')
  }

  async replace(): Promise<void> {
    const { cluster } = this
    const sim = this.#sim
    const { voters } = cluster.leader!.node.controlPlane()
    const dead = sim.chance.pick(this.#nodes.filter(({ peer }) => voters.includes(peer)))
    for (const one of this.#nodes) one.complete = voters.includes(one.peer)
    // A voter that was late after the restart must not count as dead since then.
    await this.#until('all voters are seen', () =>
      this.#nodes.every(({ locator }) => locator.members().length === voters.length)
    )
    await cluster.advance(1_000)
    cluster.crash(dead.label)
    sim.faults++
    const diedAt = cluster.world.time.now
    await this.#note()
    await this.#until('a standby replaces the dead voter', () => !this.#controlVoters().includes(dead.peer))
    sim.must(cluster.world.time.now - diedAt >= REPLACE_AFTER_MS, 'a voter is replaced only after replaceAfter')
    if (sim.chance.happens(0.5)) await this.#restartLeader()
    await cluster.advance(5_000)
    await this.#note()
    sim.must(this.#companionVoters().includes(dead.peer), 'no companion voter is dropped while a new one lacks data')
    for (const one of this.#nodes) one.complete = true
    await this.#until('the companion follows', () => this.#companionVoters().join() === this.#controlVoters().join())
    const back = await this.#start(dead.label)
    await this.#until('the old voter stands by', () => back.node.controlPlane().role === 'standby')
    await this.#note()
    const holders = this.#nodes.filter(({ peer }) => this.#controlVoters().includes(peer))
    const hasAll = ({ notes }: ClusterNode): boolean => this.#notes.every((note) => notes.list.includes(note))
    await this.#until('every voter has every committed note', () => holders.every(hasAll))
  }

  get #nodes(): ClusterNode[] {
    return [...this.cluster.nodes.values()]
  }

  #controlVoters(): string[] {
    const statuses = this.#nodes.flatMap(({ node }) => node.consensusGroups().map((group) => group.status()))
    const known = statuses.filter(({ role }) => role !== 'client').sort((a, b) => b.commit - a.commit)
    return known[0]!.voters.toSorted()
  }

  #companionVoters(): string[] {
    return this.cluster.leader?.replica?.status().configuration.voters.toSorted() ?? []
  }

  #observe(label: string, { id, proposal }: Announcement, self: string): void {
    if (proposal?.founders.includes(self)) {
      this.#accepted.set(proposal.id, (this.#accepted.get(proposal.id) ?? new Set<string>()).add(label))
      if (--this.#countdown === 0) {
        const founder = this.#sim.chance.pick(proposal.founders)
        this.#victim = this.#nodes.find(({ peer }) => peer === founder)?.label ?? label
      }
    }
    if (id === undefined) return
    this.#ids.add(id)
    this.#foundedEarly ||= this.#accepted.get(id)?.size !== this.#expect
  }

  /** Small steps let the fault strike before or just after the victim's announcement has left. */
  async #advanceUntilVictim(ms: number): Promise<void> {
    for (let waited = 0; waited < ms && this.#victim === undefined && this.#ids.size === 0; waited += 10)
      await this.cluster.advance(10)
  }

  async #fail(victim: string | undefined): Promise<void> {
    const { cluster } = this
    const { chance } = this.#sim
    if (victim === undefined) return
    this.#sim.faults++
    const others = this.#labels.filter((label) => label !== victim)
    const fault = chance.pick(['restart', 'vanish', 'mute', 'partition'])
    if (fault === 'mute') {
      // The victim sees the others accept, and they never learn that it has accepted too.
      for (const label of others) cluster.world.block(victim, label)
      await cluster.advance(1_000)
    }
    if (fault === 'partition') for (const label of others) cluster.world.cut(victim, label)
    else cluster.crash(victim)
    if (fault === 'vanish' || fault === 'mute') {
      await this.#startMissing(others)
      await this.#until('the group forms without a vanished founder', () => cluster.leader !== undefined)
    } else await cluster.advance(chance.pick([100, 3_000, 20_000]))
    for (const label of others) cluster.world.heal(victim, label)
  }

  async #restartLeader(): Promise<void> {
    await this.#until('the companion has a leader', () => this.cluster.leader !== undefined)
    const { label, complete } = this.cluster.leader!
    this.cluster.crash(label)
    this.#sim.faults++
    await this.#start(label, complete)
  }

  async #startMissing(labels = this.#labels): Promise<void> {
    for (const label of this.#sim.chance.shuffled(labels)) if (!this.cluster.nodes.has(label)) await this.#start(label)
  }

  #start(label: string, complete = true): Promise<ClusterNode> {
    return this.cluster.start(label, {
      complete,
      controlPlane: { expect: this.#expect, replaceAfter: REPLACE_AFTER_MS }
    })
  }

  async #note(): Promise<void> {
    const note = `note-${this.#sim.messages++}`
    let state: 'idle' | 'pending' | 'committed' = 'idle'
    await this.#until('the companion commits', () => {
      const replica = this.cluster.leader?.replica
      if (state !== 'idle' || replica === undefined) return state === 'committed'
      state = 'pending'
      replica.propose(Buffer.from(note)).then(
        () => (state = 'committed'),
        () => (state = 'idle')
      )
      return false
    })
    this.#notes.push(note)
  }

  async #until(invariant: string, holds: () => boolean): Promise<void> {
    const sim = this.#sim
    for (let waited = 0; ; waited += 100) {
      sim.must(this.#ids.size <= 1, 'only one group is founded', { ids: [...this.#ids] })
      sim.must(!this.#foundedEarly, 'a group is founded only after all founders have accepted it')
      if (holds()) return
      if (waited >= LIMIT_MS) sim.must(false, invariant, { nodes: this.#nodes.map(({ node }) => node.controlPlane()) })
      await this.cluster.advance(100)
    }
  }
}

function idOf({ node }: ClusterNode): string | undefined {
  return node.controlPlane().id
}
