/** Lets a queue group learn of a backlog that was lost with its publisher. */

import { MeshError } from '../../../protocols/errors.ts'
import { BACKLOGS_KEY } from '../../../protocols/publish-subscribe/constants.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Member } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'
import { fittingVacancies, readVacancies } from '../core/queue-vacancies.ts'
import type { QueueMember } from './core/queue-group.ts'

export interface BacklogWitnessComponents {
  readonly membership: Membership
  readonly clock: Clock
  /** How long a dead publisher may turn out to have been cut off, in ms. */
  readonly patience: number
  members(queue: string, topic: string): QueueMember[]
  lost(notice: Omit<Missed, 'reader'>): void
}

/**
 * A publisher announces its lasting backlogs, in the format of vacancies. If it then dies, the node with the lowest
 * peer ID among the group's members reports the loss. Without a member, the lowest in the view keeps the loss for the
 * next one.
 */
export class BacklogWitness {
  readonly #c: BacklogWitnessComponents
  readonly #unsubscribe: () => void
  /** The dead publishers with a backlog. */
  readonly #dead = new Map<string, { member: Member; timer: Timer }>()
  /** The groups that had a backlog at the previous check. */
  #previous = new Map<string, string>()
  #announced = ''

  constructor(components: BacklogWitnessComponents) {
    this.#c = components
    this.#unsubscribe = components.membership.subscribe((event) => {
      const { member } = event
      if (event.kind === 'member-up') this.#up(member)
      if (event.kind !== 'member-down' || !member.entries.has(BACKLOGS_KEY)) return
      if (event.reason === 'replaced') this.#report(member)
      if (event.reason !== 'dead') return
      const timer = components.clock.after(components.patience, () => this.#expired(member))
      this.#dead.set(member.record.peer, { member, timer })
    })
  }

  /** Takes one topic of each current backlog, by queue. Those that the previous call also had are announced. */
  check(backlogs: Map<string, string>): void {
    const lasting = [...backlogs].filter(([queue]) => this.#previous.has(queue))
    this.#previous = backlogs
    const queues = lasting.map(([queue]) => queue).join('\n')
    if (queues === this.#announced) return
    try {
      const listed = fittingVacancies(lasting.map(([queue, topic]) => [queue, topic, 0]))
      if (listed.length > 0) this.#c.membership.set(BACKLOGS_KEY, listed)
      else this.#c.membership.delete(BACKLOGS_KEY)
      this.#announced = queues
    } catch (error) {
      // This node's entries are at their limit. The next check tries again.
      if (!(error instanceof MeshError)) throw error
    }
  }

  #up({ record: { peer, incarnation } }: Member): void {
    const dead = this.#dead.get(peer)
    if (dead === undefined) return
    dead.timer.cancel()
    this.#dead.delete(peer)
    if (incarnation !== dead.member.record.incarnation) this.#report(dead.member)
  }

  #expired(member: Member): void {
    this.#dead.delete(member.record.peer)
    this.#report(member)
  }

  #report({ record: { peer: publisher }, entries }: Member): void {
    const { membership, members, lost } = this.#c
    const self = membership.self.peer
    for (const [queue, topic] of readVacancies(entries.get(BACKLOGS_KEY)?.value)) {
      const hosts = members(queue, topic).map(({ peer }) => peer)
      const all = hosts.length > 0 ? hosts : [self, ...Array.from(membership.members(), ({ record }) => record.peer)]
      const [lowest] = all.filter((peer) => peer !== publisher).sort()
      if (lowest === self) lost({ queue, publisher, reason: 'publisher-gone', messages: 0, topics: [[topic, 0]] })
    }
  }

  stop(): void {
    this.#unsubscribe()
    this.check(new Map())
    for (const { timer } of this.#dead.values()) timer.cancel()
  }
}
