/** Asks peers which nodes hold a map, and answers that question from this node's view. */

import { MeshError } from '../../protocols/errors.ts'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { ENTRY_PREFIX, GOSSIP, MAX_REFERRALS } from '../../protocols/gossip/constants.ts'
import type { HolderMessage, MapHolderList } from '../../protocols/gossip/messages.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import type { Link } from '../links/types.ts'
import type { MapHolders } from './map-holders.ts'
import type { GossipComponents } from './types.ts'

interface Components extends Pick<GossipComponents, 'links' | 'clock' | 'membership' | 'copies' | 'admits'> {
  holders: MapHolders
  /** Whether this node has a replica, in memory or on disk. */
  holds(map: string): boolean
}

const ANSWER_TIMEOUT_MS = 5_000

export class HolderInquiries {
  readonly #c: Components
  readonly #pending = new Map<string, PromiseWithResolvers<MapHolderList>>()

  /** `admits` takes the ID of a map. */
  constructor(components: Components) {
    this.#c = components
  }

  /** Rejects with `ERR_TIMEOUT`, or with the link's error. */
  async ask(peer: string, map: string): Promise<MapHolderList> {
    const { links, clock } = this.#c
    const key = `${peer} ${map}`
    if (this.#pending.has(key)) return this.#pending.get(key)!.promise
    const link = links.to(peer, GOSSIP, 'bulk')
    send(link, { kind: 'map-inquiry', map })
    const answer = Promise.withResolvers<MapHolderList>()
    this.#pending.set(key, answer)
    const [transfer, since] = [link.progress.mark(), clock.monotonic()]
    const timeLeft = (): number => link.progress.timeLeft(transfer, since, ANSWER_TIMEOUT_MS)
    const timer = afterTimeLeft(clock, ANSWER_TIMEOUT_MS, timeLeft, () =>
      answer.reject(new MeshError('ERR_TIMEOUT', `Node ${peer} did not answer within ${ANSWER_TIMEOUT_MS} ms.`))
    )
    return answer.promise.finally(() => {
      timer.cancel()
      this.#pending.delete(key)
    })
  }

  receive(link: Link, message: HolderMessage): void {
    if (message.kind === 'map-holders') this.#pending.get(`${link.peer} ${message.map}`)?.resolve(message)
    else this.#answer(link, message.map)
  }

  #answer(link: Link, map: string): void {
    const { membership, copies, holders, admits } = this.#c
    const isAdmitted = admits(link.peer, map)
    const others = (isAdmitted ? holders.of(map) : [])
      .flatMap(({ peer }) => (peer === link.peer ? [] : (membership.member(peer)?.record ?? [])))
      .slice(0, MAX_REFERRALS)
      .map(({ peer, addresses }) => ({ peer, addresses }))
    const away = isAdmitted ? copies.holdersOf(ENTRY_PREFIX + map).filter((one) => !holders.isLive(one)) : []
    send(link, { kind: 'map-holders', map, holds: isAdmitted && this.#c.holds(map), away, others })
  }
}

function send(link: Link, message: HolderMessage): void {
  const { kind, body } = encodeGossip(message)
  link.send(kind, body, false)
}
