import { decodeQuery, encodeDescription, encodeQuery } from '../../protocols/discovery/codec.ts'
import { DISCOVERY, Kind, MAX_ANSWER_BYTES, MAX_FRAME_BYTES } from '../../protocols/discovery/constants.ts'
import type { Query } from '../../protocols/discovery/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { Link, LinkHandler, Links } from '../links/types.ts'
import type { Catalog } from './catalog.ts'

const ANSWER_TIMEOUT_MS = 5_000

interface PendingAnswer extends PromiseWithResolvers<Uint8Array> {
  readonly chunks: Uint8Array[]
  bytes: number
}

/** Client and server of `protocols/discovery`. Each link answers its queries in order, one at a time. */
export class DiscoveryLinks implements LinkHandler {
  readonly protocol = DISCOVERY
  readonly lanes = ['normal'] as const
  readonly counted: ReadonlySet<number> = new Set(Object.values(Kind))
  readonly #links: Links
  readonly #clock: Clock
  readonly #catalog: Pick<Catalog, 'answer'>
  readonly #pending = new WeakMap<Link, PendingAnswer[]>()
  /** The last answer queued on each inbound link. Link credit bounds the queue. */
  readonly #answering = new WeakMap<Link, Promise<void>>()

  constructor(links: Links, clock: Clock, catalog: Pick<Catalog, 'answer'>) {
    this.#links = links
    this.#clock = clock
    this.#catalog = catalog
    links.register(this)
  }

  /** Resolves with the encoded answer. */
  async ask(peer: string, query: Query): Promise<Uint8Array> {
    const link = this.#links.to(peer, DISCOVERY, 'normal')
    link.send(Kind.query, encodeQuery(query), true)
    const answer: PendingAnswer = { ...Promise.withResolvers<Uint8Array>(), chunks: [], bytes: 0 }
    this.#pending.set(link, [...(this.#pending.get(link) ?? []), answer])
    const [transfer, since] = [link.progress.mark(), this.#clock.monotonic()]
    const timeLeft = (): number => link.progress.timeLeft(transfer, since, ANSWER_TIMEOUT_MS)
    const timer = afterTimeLeft(this.#clock, ANSWER_TIMEOUT_MS, timeLeft, () =>
      link.abort(new MeshError('ERR_TIMEOUT', `The node did not answer within ${ANSWER_TIMEOUT_MS} ms.`))
    )
    return answer.promise.finally(() => timer.cancel())
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { length } = body
    if (link.direction === 'inbound' && kind === Kind.query) {
      const query = decodeQuery(body)
      const answered = Promise.resolve(this.#answering.get(link))
        .then(() => this.#answer(link, query, length))
        .catch((error: Error) => link.abort(error))
      this.#answering.set(link, answered)
      return
    }
    const queue = this.#pending.get(link) ?? []
    const [answer] = queue
    if (answer === undefined || (kind !== Kind.end && (kind !== Kind.chunk || length === 0))) {
      throw new MeshError('ERR_PROTOCOL', `Unexpected discovery frame of kind ${kind}.`)
    }
    answer.bytes += length
    if (answer.bytes > MAX_ANSWER_BYTES) {
      throw new MeshError('ERR_LIMIT', `The answer exceeds ${MAX_ANSWER_BYTES} bytes. Use a narrower query.`)
    }
    if (kind === Kind.chunk) answer.chunks.push(Buffer.from(body))
    else queue.shift()!.resolve(Buffer.concat(answer.chunks))
    link.consumed(length)
  }

  busy(link: Link): boolean {
    return (this.#pending.get(link)?.length ?? 0) > 0
  }

  closed(link: Link, error?: Error): void {
    for (const answer of this.#pending.get(link)?.splice(0) ?? []) {
      answer.reject(error ?? new MeshError('ERR_LINK_CLOSED', 'The link closed before the node answered.'))
    }
  }

  async #answer(link: Link, query: Query, queryBytes: number): Promise<void> {
    if (link.closed) return
    for (const description of this.#catalog.answer(query, link.peer)) {
      const bytes = encodeDescription(description)
      for (let at = 0; at < bytes.length; at += MAX_FRAME_BYTES) {
        if (!link.send(Kind.chunk, bytes.subarray(at, at + MAX_FRAME_BYTES), true)) await link.drained()
      }
    }
    if (!link.send(Kind.end, new Uint8Array(), true)) await link.drained()
    link.consumed(queryBytes)
  }
}
