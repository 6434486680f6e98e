/** Connects a node to a paged group: as a client, and as a member if the control plane makes it one. */

import { MeshError } from '../../../protocols/errors.ts'
import type { AnyCall, CallProtocol } from '../../../protocols/paged-groups/messages.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { Store } from '../../storage/types.ts'
import type { Companion, CompanionLocator, CompanionState } from '../companion-types.ts'
import type { Usage } from '../core/control-plane/disk-plan.ts'
import type { ReplicaOptions } from '../replica/types.ts'
import { CallChannel, type ServeCall } from './call-channel.ts'
import { LeaderClient } from './leader-client.ts'
import type { Leader, PagedReplicaComponents } from './paged-replica.ts'

export interface PagedClientComponents<Call extends AnyCall, Member> {
  /** The name of the Raft group. */
  readonly name: string
  readonly protocol: CallProtocol<Call>
  readonly self: string
  readonly clock: Clock
  readonly links: Links
  readonly limits: Limits
  readonly consensus: { addCompanion(companion: Companion): CompanionLocator }
  store(): Store
  /** Reports a denial. */
  mayVote(peer: string): boolean
  /** Builds the member. Its code should be imported here, so that other nodes never load it. */
  openMember(components: PagedReplicaComponents): Promise<Member>
  /** Answers the calls in `protocol.outside`, if a member of the control plane makes them. */
  serveOutside?(peer: string, call: Call): unknown
}

/** The log is in memory and holds the payloads, so it is kept shorter than that of other groups. */
const REPLICA_OPTIONS: Partial<ReplicaOptions> = {
  snapshotBytes: 28 * 2 ** 20,
  snapshotFactor: 1,
  trailingBytes: 4 * 2 ** 20
}

export class PagedClient<
  Call extends AnyCall,
  Member extends CompanionState & Leader<Call> & { state: Usage; isAdvancing(): boolean }
> {
  readonly locator: CompanionLocator
  readonly channel: CallChannel<Call>
  readonly leader: LeaderClient<Call>
  /** Defined once this node holds a replica. */
  member: Member | undefined
  #stopped = false

  constructor(components: PagedClientComponents<Call, Member>) {
    const { name, protocol, self, clock, links, limits, consensus, store, mayVote, openMember } = components
    const movedAt = (peer: string): number => links.movedAt(peer, protocol.id)
    const open = async (): Promise<Member> => {
      const onLeader = (peer: string): void => this.leader.follow(peer)
      this.member?.stop()
      this.member = await openMember({ self, clock, limits, store: store(), channel, locator, movedAt, onLeader })
      locator.disks.groups.set(name, this.member.state)
      if (this.#stopped) this.member.stop()
      return this.member
    }
    const companion = consensus.addCompanion({ name, options: REPLICA_OPTIONS, open })
    const admits = (peer: string): boolean => mayVote(peer) && companion.admits(peer)
    const locator: CompanionLocator = (this.locator = { ...companion, admits })
    const member = (): Member => {
      if (this.member !== undefined) return this.member
      throw new MeshError('ERR_NOT_LEADER', `This node keeps no ${protocol.subject}.`)
    }
    const isAdvancing = (): boolean => member().isAdvancing()
    const serve: ServeCall<Call> = async (peer, call, body, isWanted) => {
      if (protocol.outside.includes(call.op)) return admits(peer) ? components.serveOutside?.(peer, call) : undefined
      return member().serve(peer, call, body, isWanted)
    }
    const channel = (this.channel = new CallChannel<Call>({ protocol, self, clock, links, limits, serve, isAdvancing }))
    this.leader = new LeaderClient({ clock, channel, locator })
  }

  stop(): void {
    this.#stopped = true
    this.leader.stop()
    this.member?.stop()
  }
}
