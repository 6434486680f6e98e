/** Waits for new voters to catch up before a membership change. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Status } from '../core/raft/raft.ts'

/** A voter that needs more rounds is too slow (thesis 4.2.1). */
const MAX_ROUNDS = 10
/** Ticks without progress after which a voter is unreachable. Shorter than a call's default timeout. */
const SILENCE_TICKS = 30
/** The limit while it writes a snapshot: enough for the largest at 10 MB/s. */
const SNAPSHOT_WRITE_TICKS = 300

interface Voter {
  readonly isNew: boolean
  /** The index that it must reach in this round. `ticks` is the round's duration so far. */
  goal: number
  ticks: number
  rounds: number
  silence: number
  /** Its progress at the last check. */
  sign: string
  state: 'behind' | 'there' | 'silent' | 'slow'
}

/**
 * Succeeds once all new voters, and a majority of the target voters, have caught up. A voter has caught up when a
 * replication round takes no longer than an election timeout (thesis 4.2.1). An earlier change could stall the group,
 * forever if the new voters are unreachable.
 */
export class CatchUp {
  readonly #group: string
  readonly #electionTicks: number
  readonly #voters: ReadonlyMap<string, Voter>
  readonly #movedAt: (peer: string) => number
  readonly #result = Promise.withResolvers<void>()

  /** `movedAt` shows the progress within one append or chunk, which can take longer than `SILENCE_TICKS`. */
  constructor(
    group: string,
    { id, last, configuration }: Status,
    target: readonly string[],
    electionTicks: number,
    movedAt: (peer: string) => number
  ) {
    this.#movedAt = movedAt
    this.#group = group
    this.#electionTicks = electionTicks
    const voterOf = (peer: string): Voter => {
      const isNew = !configuration.voters.includes(peer)
      return { isNew, goal: last, ticks: 0, rounds: 0, silence: 0, sign: '', state: peer === id ? 'there' : 'behind' }
    }
    this.#voters = new Map(target.map((peer) => [peer, voterOf(peer)]))
  }

  /** Rejects with `ERR_PEER_UNREACHABLE` for a silent voter, or `ERR_TIMEOUT` for a slow one. */
  get ended(): Promise<void> {
    return this.#result.promise
  }

  tick(status: Status): void {
    for (const voter of this.#voters.values()) voter.ticks++
    this.#check(status, 1)
  }

  check(status: Status): void {
    this.#check(status, 0)
  }

  stop(error: Error): void {
    this.#result.reject(error)
  }

  #check(status: Status, ticks: number): void {
    for (const { peer, match, received, hasAll } of status.followers) {
      const voter = this.#voters.get(peer)
      if (voter?.state !== 'behind') continue
      const sign = `${match} ${received} ${this.#movedAt(peer)}`
      voter.silence = sign === voter.sign ? voter.silence + ticks : 0
      voter.sign = sign
      if (match >= voter.goal) this.#round(voter, status.last)
      else if (voter.silence >= (hasAll ? SNAPSHOT_WRITE_TICKS : SILENCE_TICKS)) voter.state = 'silent'
    }
    this.#evaluate()
  }

  #round(voter: Voter, last: number): void {
    if (voter.ticks <= this.#electionTicks) voter.state = 'there'
    else if (++voter.rounds >= MAX_ROUNDS) voter.state = 'slow'
    voter.goal = last
    voter.ticks = 0
  }

  #evaluate(): void {
    const voters = [...this.#voters]
    const are = (...states: Voter['state'][]): number => voters.filter(([, { state }]) => states.includes(state)).length
    const failed = voters.find(([, { state }]) => state === 'silent' || state === 'slow')
    const isNew = voters.find(([, voter]) => voter.isNew && (voter.state === 'silent' || voter.state === 'slow'))
    const majority = Math.floor(voters.length / 2) + 1
    if (isNew !== undefined) this.stop(this.#failure(...isNew))
    else if (failed !== undefined && are('there', 'behind') < majority) this.stop(this.#failure(...failed))
    else if (are('there') >= majority && voters.every(([, { isNew, state }]) => !isNew || state === 'there'))
      this.#result.resolve()
  }

  #failure(peer: string, { state, isNew }: Voter): MeshError {
    const group = this.#group
    const details = { group, peer }
    if (state === 'slow')
      return new MeshError('ERR_TIMEOUT', `Peer ${peer} is too slow to catch up with group "${group}".`, { details })
    const hint = isNew ? ': has it opened the group?' : ''
    const text = `The voters of "${group}" are unchanged because ${peer} does not answer${hint}`
    return new MeshError('ERR_PEER_UNREACHABLE', text, { details })
  }
}
