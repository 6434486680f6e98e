/** Driver of `ReplacementPolicy`: the control plane's leader replaces dead voters with standbys. */

import { toRemoteShape } from '../../../protocols/errors.ts'
import { type Replacement, ReplacementPolicy } from '../core/control-plane/replacement.ts'
import type { GroupEvent } from '../events.ts'
import type { Group } from '../group.ts'
import { changeMembers } from '../member-change.ts'
import type { Announcements } from './announcements.ts'

export interface VoterReplacerComponents {
  readonly id: string
  readonly group: Group
  readonly announcements: Announcements
  readonly replaceAfter: number
  emit(event: GroupEvent): void
}

/** Enough to transfer the largest snapshot. */
const CHANGE_TIMEOUT_MS = 120_000

export class VoterReplacer {
  readonly #components: VoterReplacerComponents
  readonly #policy: ReplacementPolicy
  #busy = false

  constructor(components: VoterReplacerComponents) {
    this.#components = components
    this.#policy = new ReplacementPolicy(components.replaceAfter)
  }

  update(): void {
    const { id, group, announcements } = this.#components
    const { replica, client, clock } = group.parts
    const { role } = replica.status()
    const { members } = client
    const nodes = announcements.of(id)
    const alive = nodes.filter(({ member }) => member).map(({ peer }) => peer)
    const offers = nodes.filter(({ peer, expect }) => expect !== undefined && !members.voters.includes(peer))
    const due = this.#policy.observe({ members, alive, standbys: offers.map(({ peer }) => peer) }, clock.monotonic())
    if (due !== undefined && role === 'leader' && !this.#busy) void this.#replace(due)
  }

  async #replace({ remove, add }: Replacement): Promise<void> {
    const { id, group, replaceAfter, emit } = this.#components
    this.#busy = true
    try {
      await changeMembers(group, group.parts, { remove, add }, { timeout: CHANGE_TIMEOUT_MS })
      const message = `Standby ${add} has replaced voter ${remove}, which was dead for more than ${replaceAfter} ms.`
      emit({ kind: 'control-plane', phase: 'replaced', id, message })
    } catch (error) {
      this.#policy.failed(add)
      const message = `Standby ${add} could not replace the dead voter ${remove} yet: ${toRemoteShape(error).message}`
      if (!group.parts.client.closed) emit({ kind: 'control-plane', phase: 'replace-failed', id, message })
    } finally {
      this.#busy = false
    }
  }
}
