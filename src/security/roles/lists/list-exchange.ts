/** Driver of the link protocol for revocation lists in `protocols/roles`: offers, serves and fetches them. */

import { MeshError } from '../../../../protocols/errors.ts'
import { decodeListMessage, encodeListMessage } from '../../../../protocols/roles/codec.ts'
import { LIST_CALLS, LIST_PART_BYTES, LISTS, ListKind } from '../../../../protocols/roles/constants.ts'
import type { Chain, ListMessage } from '../../../../protocols/roles/messages.ts'
import type { Clock, Host, Timer } from '../../../base/ports.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import { PendingCalls } from '../../../links/pending-calls.ts'
import type { Link, LinkHandler, Links } from '../../../links/types.ts'
import { PeerQuota } from '../../../network/core/peer-quota.ts'
import { type DownloadOutcome, ListDownloads, type OfferedList } from '../core/list-downloads.ts'
import type { SignedList } from './signed-list.ts'

const TIMEOUT_MS = 5_000
const RETRY_MS = 250

type Offer = Extract<ListMessage, { kind: 'offer' }>

export interface ListExchangeComponents {
  readonly host: Pick<Host, 'isConnected'>
  readonly clock: Clock
  readonly links: Links
  /** The serial number of the peer's certificate, if that is valid. */
  serialOf(peer: string): string | undefined
  lists(): { held: readonly SignedList[]; returned: readonly SignedList[] }
  wants(list: OfferedList): boolean
  /** Whether the rest of a list with this signer is worth fetching. */
  trusts(signer: Chain): boolean
  /** Receives an unverified list. */
  fetched(peer: string, offered: OfferedList, der: Uint8Array, signer: Chain): DownloadOutcome
}

export class ListExchange implements LinkHandler {
  readonly protocol = LISTS
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly downloads: ListDownloads
  readonly #components: ListExchangeComponents
  readonly #calls: PendingCalls<Link, ListMessage>
  readonly #quota: PeerQuota
  /** The peers with an offer in flight, and those that need another one. */
  readonly #offering = new Set<string>()
  readonly #due = new Set<string>()
  #timer: Timer | undefined
  #isStopped = false

  constructor(components: ListExchangeComponents) {
    this.#components = components
    this.downloads = new ListDownloads(components.wants)
    this.#calls = new PendingCalls(components.clock)
    this.#quota = new PeerQuota(LIST_CALLS, components.clock.monotonic())
  }

  /** Compares lists with the peer, and resolves with whether it has answered. Retries while the peer is connected. */
  async offer(peer: string): Promise<boolean> {
    this.#due.add(peer)
    if (this.#offering.has(peer)) return false
    this.#due.delete(peer)
    this.#offering.add(peer)
    try {
      const answer = await this.#call(peer, { kind: 'offer', id: 0, ...this.#components.lists() })
      if (answer.kind === 'offer') this.#onOffer(peer, answer)
      return true
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_UNSUPPORTED') this.#due.add(peer)
      return false
    } finally {
      this.#offering.delete(peer)
      this.#advance()
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#calls.failAll(stoppedError)
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { peer } = link
    if (!this.#quota.take(peer, 1, this.#components.clock.monotonic()))
      throw new MeshError('ERR_LIMIT', `Peer ${peer} exceeded the rate limit for revocation lists.`)
    const message = decodeListMessage(kind, body)
    if (link.direction === 'outbound') this.#calls.get(link, message.id)?.resolve(message)
    else if (message.kind === 'fetch') this.#onFetch(link, message)
    else if (message.kind === 'offer') {
      send(link, { kind: 'offer', id: message.id, ...this.#components.lists() })
      this.#onOffer(peer, message)
    } else throw new MeshError('ERR_PROTOCOL', `Peer ${peer} sent a revocation list that was not requested.`)
  }

  closed(link: Link, error?: Error): void {
    this.#calls.fail(link, () => error ?? new MeshError('ERR_LINK_CLOSED', 'The link closed.'))
  }

  busy(link: Link): boolean {
    return this.#calls.has(link)
  }

  #onOffer(peer: string, { held, returned }: Offer): void {
    const lists = [...held, ...returned].map((list, i) => ({ ...list, isReturned: i >= held.length }))
    const serial = lists.some(this.#components.wants) ? this.#components.serialOf(peer) : undefined
    if (serial === undefined) return
    this.downloads.offered(peer, serial, lists)
    this.#advance()
  }

  #onFetch(link: Link, { id, list: wanted, offset }: Extract<ListMessage, { kind: 'fetch' }>): void {
    const { held, returned } = this.#components.lists()
    const list = [...held, ...returned].find((one) => one.id === wanted)
    const signer = list !== undefined && offset === 0 ? list.signer.map(({ raw }) => raw) : []
    const data = list?.content.der.subarray(offset, offset + LIST_PART_BYTES) ?? new Uint8Array()
    send(link, { kind: 'part', id, signer, data })
  }

  /** Starts the downloads that may run, and comes back while a download or an offer is waiting. */
  #advance(): void {
    if (this.#isStopped) return
    const { clock, host } = this.#components
    const isSource = (peer: string): boolean => host.isConnected(peer)
    for (const [peer, list] of this.downloads.next(clock.monotonic(), isSource)) {
      void this.#download(peer, list).then((outcome) => {
        this.downloads.ended(peer, outcome, clock.monotonic())
        this.#advance()
      })
    }
    if (!this.downloads.isWaiting && this.#due.size === 0) return
    this.#timer ??= clock.after(RETRY_MS, () => {
      this.#timer = undefined
      for (const peer of [...this.#due]) if (this.#due.delete(peer) && host.isConnected(peer)) void this.offer(peer)
      this.#advance()
    })
  }

  /** One part is in flight at a time, so a large list builds no queue on a slow link. */
  async #download(peer: string, list: OfferedList): Promise<DownloadOutcome> {
    const { clock, wants, trusts, fetched } = this.#components
    const parts: Uint8Array[] = []
    let signer: Chain = []
    for (let offset = 0; offset < list.bytes; offset += LIST_PART_BYTES) {
      const part = await this.#call(peer, { kind: 'fetch', id: 0, list: list.id, offset }).catch(() => undefined)
      if (part?.kind !== 'part' || this.#isStopped) return 'failed'
      if (!wants(list)) return 'done'
      if (part.data.length !== Math.min(LIST_PART_BYTES, list.bytes - offset)) return 'gone'
      if (offset === 0) signer = part.signer
      if (offset === 0 && !trusts(signer)) return 'unusable'
      parts.push(part.data)
      this.downloads.advanced(peer, clock.monotonic())
    }
    return fetched(peer, list, Buffer.concat(parts), signer)
  }

  /** Gives the message its id. */
  async #call(peer: string, message: ListMessage): Promise<ListMessage> {
    if (this.#isStopped) throw stoppedError()
    const link = this.#components.links.to(peer, LISTS, 'control')
    const { id, promise } = this.#calls.add(link, undefined, { timeout: TIMEOUT_MS, link })
    send(link, { ...message, id })
    return promise
  }
}

function send(link: Link, message: ListMessage): void {
  link.sendInOrder(ListKind[message.kind], encodeListMessage(message))
}
