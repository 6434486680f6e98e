/** Sends the Raft messages of all groups over links. */

import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import {
  encodeHeartbeatReplies,
  encodeHeartbeats,
  encodeMessage,
  type Frame,
  type Heartbeat,
  type HeartbeatReply
} from '../../../protocols/raft/codec.ts'
import { Kind, MAX_BEATS, RAFT } from '../../../protocols/raft/constants.ts'
import type { GroupMessage, GroupStoreList } from '../../../protocols/raft/messages.ts'
import { encodeStoreList } from '../../../protocols/raft/stores.ts'
import { microtask } from '../../base/microtask.ts'
import type { Lane, Links } from '../../links/types.ts'
import type { Message } from '../core/raft/types.ts'

/** Heartbeats and replies for one peer, coalesced across groups. */
interface Beats {
  readonly heartbeats: Heartbeat[]
  readonly replies: HeartbeatReply[]
}

/** Separate lanes keep snapshots from delaying appends, and both from delaying heartbeats and votes. */
function laneOf(kind: GroupMessage['kind']): Lane {
  if (kind === 'append') return 'normal'
  return kind === 'snapshot' ? 'bulk' : 'control'
}

export class RaftTransport {
  readonly #links: Links
  readonly #lost: (peer: string, group: string) => void
  /** Shared by all appends, because a link copies what it sends. */
  readonly #writer = new ByteWriter()
  /** Keyed by peer, and replaced on each flush. */
  #beats = new Map<string, Beats>()

  /** `lost` is called when a message cannot be sent. */
  constructor(links: Links, lost: (peer: string, group: string) => void) {
    this.#links = links
    this.#lost = lost
  }

  send(group: string, addressed: Message): void {
    const { to } = addressed
    const message: GroupMessage = { group, ...addressed }
    if (message.kind === 'heartbeat') this.#beatsOf(to).heartbeats.push(message)
    else if (message.kind === 'heartbeat-reply') this.#beatsOf(to).replies.push(message)
    else this.#put(to, laneOf(message.kind), encodeMessage(message, this.#writer), [group])
  }

  /** A list that cannot be sent is dropped, because the sender repeats unanswered lists. */
  sendStores(peer: string, list: GroupStoreList): void {
    try {
      this.#links.to(peer, RAFT, 'control').send(Kind.stores, encodeStoreList(list), false)
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
    }
  }

  /** Flushes after the queued microtasks, so that one tick's heartbeats of all groups share a frame. */
  #beatsOf(peer: string): Beats {
    if (this.#beats.size === 0) microtask(() => this.#flush())
    let beats = this.#beats.get(peer)
    if (beats === undefined) this.#beats.set(peer, (beats = { heartbeats: [], replies: [] }))
    return beats
  }

  #flush(): void {
    const due = this.#beats
    this.#beats = new Map()
    for (const [peer, { heartbeats, replies }] of due) {
      this.#putAll(peer, heartbeats, encodeHeartbeats)
      this.#putAll(peer, replies, encodeHeartbeatReplies)
    }
  }

  #putAll<T extends GroupMessage>(peer: string, messages: readonly T[], encode: (messages: readonly T[]) => Frame) {
    for (let at = 0; at < messages.length; at += MAX_BEATS) {
      const together = messages.slice(at, at + MAX_BEATS)
      this.#put(
        peer,
        'control',
        encode(together),
        together.map(({ group }) => group)
      )
    }
  }

  #put(peer: string, lane: Lane, { kind, body }: Frame, groups: readonly string[]): void {
    try {
      // Try even if the peer is not in the view, since it may have just joined.
      this.#links.to(peer, RAFT, lane).send(kind, body, lane !== 'control')
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      // A full link still delivers the earlier messages. The reply to the next one reveals this gap.
      if (error.code === 'ERR_QUEUE_FULL') return
      for (const group of groups) this.#lost(peer, group)
    }
  }
}
