/** This node's member of the jobs group. */

import type { Call } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { PagedReplica, type PagedReplicaComponents } from '../../consensus/paged/paged-replica.ts'
import type { Replica } from '../../consensus/replica/replica.ts'
import { Leadership } from '../leader/leadership.ts'
import { JobProposer } from '../leader/proposer.ts'
import type { LeaderComponents } from '../leader/term.ts'
import { JobState } from './job-state.ts'
import { PrefixBackfill } from './prefix-backfill.ts'

export class JobReplica extends PagedReplica<Call, JobState, JobProposer, Leadership> {
  readonly #clock: Clock
  #backfill: PrefixBackfill | undefined
  #stopped = false

  constructor(components: LeaderComponents, member: PagedReplicaComponents) {
    super(
      {
        createState: (parts) => new JobState(parts),
        createProposer: (parts, state) => new JobProposer(components.commandLimits, state, parts),
        lead: (term) => new Leadership({ ...components, ...term })
      },
      member
    )
    this.#clock = member.clock
  }

  override started(replica: Replica): void {
    super.started(replica)
    this.state.onRestored = () => void this.#completeIndex(replica)
    void this.#completeIndex(replica)
  }

  async #completeIndex(replica: Replica): Promise<void> {
    if (this.#stopped) return
    const { table, pages, prefixes } = this.state
    this.#backfill?.stop()
    this.#backfill = new PrefixBackfill({ clock: this.#clock, table, pages, prefixes })
    // A quiet group may take no snapshot before its next restart, which would then read the pages again.
    if (await this.#backfill.run()) await this.state.upgraded.then(() => replica.snapshot()).catch(() => {})
  }

  override stop(): void {
    this.#stopped = true
    this.#backfill?.stop()
    super.stop()
  }
}
