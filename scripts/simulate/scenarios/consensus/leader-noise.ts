/** The round-trip filter and the placement of a leader, without nodes, so that one seed covers half an hour of noise. */

import type { VoterReport } from '../../../../protocols/consensus/messages.ts'
import { LAN_MS } from '../../../../src/base/core/locality.ts'
import { type Bound, RoundTripFilter } from '../../../../src/base/core/round-trip.ts'
import { LeaderPlacement, majorityDistance } from '../../../../src/consensus/core/leader-placement.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'

const LEADER = 'a'
const STEP_MS = 250
const PERIODS = 10
const PERIOD_MS = 180_000
const HANDOVER_MS = 25_000

/** In ms. `path` and `jitter` apply to all pairs of voters. `stall` and `detour` apply to the leader alone. */
interface Conditions {
  readonly path: number
  readonly jitter: number
  readonly stall: number
  readonly detour: number
}

export const leaderNoise: Scenario = {
  name: 'leader-noise',
  async play(sim) {
    const { chance } = sim
    const model = new Model(sim, [...chance.pick(['abc', 'abcde'])])
    for (let period = 0; period < PERIODS; period++) {
      const conditions = {
        path: chance.pick([0.3, 0.3, 15, 60, 160]),
        jitter: chance.pick([1, 20, 80, 160, 400]),
        stall: chance.pick([0, 0, 10, 50, 200]),
        detour: 0
      }
      sim.must(!model.handsOver(conditions, PERIOD_MS), 'noise does not move the lead', { period, ...conditions })
    }
    const near = { path: 0.3, jitter: chance.pick([1, 20]), stall: chance.pick([0, 10, 20]), detour: 0 }
    sim.must(!model.handsOver(near, 30_000), 'the end of noise does not move the lead', near)
    sim.must(model.handsOver({ ...near, detour: 160 }, HANDOVER_MS), 'a far leader hands over', near)
    sim.include({ messages: 0, faults: PERIODS + 1, elapsed: model.now, trace: [] })
  }
}

class Model {
  now = 0
  readonly #sim: SimulationRun
  readonly #voters: readonly string[]
  readonly #placement = new LeaderPlacement()
  /** By the names of the measuring voter and the measured one. */
  readonly #paths = new Map<string, { readonly filter: RoundTripFilter; dueAt: number }>()

  constructor(sim: SimulationRun, voters: readonly string[]) {
    this.#sim = sim
    this.#voters = voters
    for (const from of voters)
      for (const to of voters) if (from !== to) this.#paths.set(from + to, { filter: new RoundTripFilter(), dueAt: 0 })
  }

  /** Runs until the leader hands over, or for `ms`. */
  handsOver(conditions: Conditions, ms: number): boolean {
    for (const end = this.now + ms; this.now < end; this.now += STEP_MS) {
      this.#sample(conditions)
      if (this.now % 1_000 === 0 && this.#check(conditions.stall)) return true
    }
    return false
  }

  /** Pings at the intervals of the failure detector. */
  #sample({ path, jitter, stall, detour }: Conditions): void {
    const { chance } = this.#sim
    for (const [pair, one] of this.#paths) {
      if (this.now < one.dueAt) continue
      const isLeaders = pair.includes(LEADER)
      const noise = chance.between(0, jitter / 2) + chance.between(0, jitter / 2)
      const ms = path + noise + (isLeaders ? detour + chance.between(stall, 2 * stall) : 0)
      one.filter.add(ms, this.now, isLeaders && stall > 0 ? 'cpu' : 'none')
      one.dueAt = this.now + ms + chance.between(0, STEP_MS) + (one.filter.isInDoubt ? 600 : 1_500)
      this.#sim.messages++
    }
  }

  #check(stall: number): boolean {
    if (!this.#placement.measured(this.now, 1, this.#distance(LEADER, 'lower'))) return false
    const fit = { state: 'following', commit: 0, applied: 0, voters: this.#voters, outgoing: [] } as const
    const reports = new Map<string, VoterReport>()
    for (const voter of this.#voters.slice(1)) {
      const distance = this.#distance(voter, 'upper')
      reports.set(voter, { ...fit, ...(distance !== undefined && { distance }) })
    }
    return this.#placement.surveyed(this.now, { reports, commit: 0, stall, canTakeOver: () => true }) !== undefined
  }

  #distance(voter: string, bound: Bound): number | undefined {
    return majorityDistance(voter, this.#voters, (peer) => {
      const ms = this.#paths.get(voter + peer)!.filter.bound(bound)
      return ms && Math.max(LAN_MS, ms)
    })
  }
}
