/** Lets a queue group learn of a backlog that was lost with its publisher, or with a member that it was handed to. */

import { MeshError } from '../../../protocols/errors.ts'
import { BACKLOGS_KEY } from '../../../protocols/publish-subscribe/constants.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import type { Timer } from '../../base/ports.ts'
import type { Member } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'
import { type AnnouncedVacancy, fittingVacancies, readVacancies } from '../core/queue-vacancies.ts'
import type { WayContext } from '../way.ts'
import type { MembersOf } from './queue-losses.ts'

export interface Backlog {
  /** The topic of one of its publications. */
  readonly topic: string
  /** A member keeps the `handover` of a stopped publisher in memory. */
  readonly kind: 'stored' | 'memory' | 'handover'
}

type Lost = (notice: Missed) => void

/** Sets or deletes a membership entry in the format of vacancies. Returns false if this node's entries are at their limit. */
export function announce(membership: Membership, key: string, vacancies: AnnouncedVacancy[]): boolean {
  const listed = fittingVacancies(vacancies)
  try {
    if (listed.length > 0) membership.set(key, listed)
    else membership.delete(key)
    return true
  } catch (error) {
    if (error instanceof MeshError) return false
    throw error
  }
}

/**
 * A node announces its lasting backlogs in the format of vacancies, with 1 for a log on disk. If it dies, the node
 * with the lowest peer ID among the group's members reports the loss, unless the node restarts with that log.
 * Without a member, the lowest peer in the view keeps the loss for the next member.
 */
export class BacklogWitness {
  readonly #membership: Membership
  readonly #members: MembersOf
  readonly #lost: Lost
  readonly #unsubscribe: () => void
  /** The dead nodes with a backlog. */
  readonly #dead = new Map<string, { member: Member; timer: Timer }>()
  /** The groups that had a backlog at the previous check. */
  #previous = new Map<string, Backlog>()
  #announced = ''

  constructor({ membership, clock, limits }: WayContext, members: MembersOf, lost: Lost) {
    this.#membership = membership
    this.#members = members
    this.#lost = lost
    this.#unsubscribe = membership.subscribe((event) => {
      const { member } = event
      if (event.kind === 'member-up') this.#up(member)
      if (event.kind !== 'member-down' || !member.entries.has(BACKLOGS_KEY)) return
      if (event.reason === 'replaced') this.#report(member, true)
      const isStored = readVacancies(member.entries.get(BACKLOGS_KEY)?.value).some(([, , stored]) => stored)
      if (event.reason !== 'dead' && !(event.reason === 'left' && isStored)) return
      // Until then, it may restart, or turn out to have been cut off.
      const timer = clock.after(limits.retention, () => this.#expired(member))
      this.#dead.set(member.record.peer, { member, timer })
    })
  }

  /** Takes the current backlogs, by queue. Handovers are announced at once, others if the previous call had them too. */
  check(backlogs: Map<string, Backlog>): void {
    const listed = [...backlogs]
      .filter(([queue, { kind }]) => kind === 'handover' || this.#previous.has(queue))
      .map(([queue, { topic, kind }]): AnnouncedVacancy => [queue, topic, Number(kind === 'stored')])
    this.#previous = backlogs
    const queues = listed.map(([queue, , isStored]) => `${isStored} ${queue}`).join('\n')
    // After a failure, the next check tries again.
    if (queues !== this.#announced && announce(this.#membership, BACKLOGS_KEY, listed)) this.#announced = queues
  }

  #up({ record: { peer, incarnation } }: Member): void {
    const dead = this.#dead.get(peer)
    if (dead === undefined) return
    dead.timer.cancel()
    this.#dead.delete(peer)
    if (incarnation !== dead.member.record.incarnation) this.#report(dead.member, true)
  }

  #expired(member: Member): void {
    this.#dead.delete(member.record.peer)
    this.#report(member, false)
  }

  #report({ record: { peer: publisher }, entries }: Member, hasRestarted: boolean): void {
    const membership = this.#membership
    const self = membership.self.peer
    for (const [queue, topic, isStored] of readVacancies(entries.get(BACKLOGS_KEY)?.value)) {
      if (isStored && hasRestarted) continue
      const hosts = this.#members(queue, topic).map(({ peer }) => peer)
      const all = hosts.length > 0 ? hosts : [self, ...Array.from(membership.members(), ({ record }) => record.peer)]
      const [lowest] = all.filter((peer) => peer !== publisher).sort()
      if (lowest === self) this.#lost({ queue, publisher, reason: 'publisher-gone', messages: 0, topics: [topic] })
    }
  }

  /** The backlogs that stay on disk remain announced, in case this node never returns. */
  stop(isStored: boolean): void {
    this.#unsubscribe()
    this.check(new Map([...this.#previous].filter(([, { kind }]) => isStored && kind === 'stored')))
    for (const { timer } of this.#dead.values()) timer.cancel()
  }
}
