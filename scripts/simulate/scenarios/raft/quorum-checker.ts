/**
 * Checks that each election and each commit has a majority of the voters, and in a joint configuration also of the
 * outgoing voters (thesis 4.3). A missing majority loses an entry only if several further faults follow, so the safety
 * properties alone seldom show it. The count shares no code with the state machine.
 */

import type { Status } from '../../../../src/consensus/core/raft/raft.ts'
import type { Configuration, Message } from '../../../../src/consensus/core/raft/types.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Disk } from './disk.ts'

export class QuorumChecker {
  readonly disks: Map<string, Disk> = new Map()
  readonly #sim: SimulationRun
  /** The votes that have been delivered, each as its term, voter and candidate. */
  readonly #votes = new Set<string>()

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  delivered(message: Message): void {
    if (message.kind === 'vote-reply' && message.granted && !message.pre)
      this.#votes.add(`${message.term} ${message.from} ${message.to}`)
  }

  /** The configuration from before the step decides, because the step that commits a joint one also leaves it. */
  stepped(before: Status, { id, role, term, commit }: Status): void {
    const { configuration } = before
    if (before.role !== 'leader' && role === 'leader') {
      const holds = isQuorum(configuration, (voter) => voter === id || this.#votes.has(`${term} ${voter} ${id}`))
      this.#sim.must(holds, 'a leader has the votes of a quorum', { id, term, configuration })
    }
    if (before.role === 'leader' && term === before.term && commit > before.commit) {
      const holds = isQuorum(configuration, (voter) => this.disks.get(voter)!.has(commit, term))
      this.#sim.must(holds, 'a leader commits an entry of its term that a quorum has on disk', {
        id,
        term,
        commit,
        configuration
      })
    }
  }
}

function isQuorum({ voters, outgoing }: Configuration, agrees: (voter: string) => boolean): boolean {
  const isMajority = (ids: readonly string[]): boolean => 2 * ids.filter(agrees).length > ids.length
  return isMajority(voters) && (outgoing.length === 0 || isMajority(outgoing))
}
