/** A non-member sender that lets tests choose sequence numbers, and so reorder or duplicate messages. */

import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { IdSource } from '../../protocols/envelope/message/id.ts'
import type { Delivery } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { PROTOCOL } from '../../protocols/point-to-point/constants.ts'
import type { Clock, Host, RandomSource } from '../../src/base/ports.ts'
import { LinkTable } from '../../src/links/link-table.ts'
import { Compressor } from '../../src/messaging/outgoing/compressor.ts'
import { DataFormats } from '../../src/messaging/outgoing/data-formats.ts'
import { Draft, MessageBuilder } from '../../src/messaging/outgoing/message-builder.ts'
import { PointToPoint } from '../../src/messaging/point-to-point/point-to-point.ts'
import { LIMITS } from '../links/fixtures.ts'

export interface ProducerWorld {
  network: { host: Host }
  clock: Clock
  rng: RandomSource
}

export interface Numbered {
  number: number
  /** Default 1. */
  floor?: number
  epoch?: number
  attempt?: number
  id?: string
  key?: string
  /** Defaults to a source on this host. */
  source?: string
  type?: string
  /** Default `'exactly-once'`. */
  mode?: Delivery
  /** ms that the handler may take. Default 5,000. */
  timeout?: number
}

/** How a transmission was answered: `'done'`, `'again'`, or an error's code. */
export type Answer = string

export class TestProducer implements AsyncDisposable {
  readonly #host: Host
  readonly #links: LinkTable
  readonly #pointToPoint: PointToPoint
  readonly #messageBuilder: MessageBuilder
  readonly #to: string

  constructor({ network: { host }, clock, rng }: ProducerWorld, to: string) {
    this.#host = host
    this.#to = to
    this.#links = new LinkTable({
      host,
      clock,
      rng,
      formats: ['messagepack'],
      limits: LIMITS,
      onEvent: () => {},
      onHeard: () => {}
    })
    const ignore = (): void => {}
    const { iteration } = this.#links
    const order = { arrive: ignore, severed: ignore }
    const heard = { deliver: ignore, recognise: ignore, late: ignore, dropped: ignore, orphaned: ignore }
    const options = { clock, iteration, order, ...heard }
    this.#pointToPoint = new PointToPoint({ ...options, limit: { decodedBytes: Number.POSITIVE_INFINITY } })
    this.#links.register(this.#pointToPoint)
    const formats = new DataFormats({
      formats: ['messagepack'],
      compressions: [],
      runtime: '',
      rules: {},
      debug: false
    })
    this.#messageBuilder = new MessageBuilder(
      new IdSource(rng.bytes(8)),
      iteration,
      formats,
      new Compressor(() => 'near')
    )
  }

  async start(addresses: readonly string[]): Promise<this> {
    await this.#host.start()
    this.#host.learn(this.#to, addresses)
    return this
  }

  get peer(): string {
    return this.#host.peer
  }

  /** Sends once to `agent`. Resolves with the answer, or `'ERR_LINK_CLOSED'` if there was none. */
  send(agent: string, data: unknown, numbered: Numbered): Promise<Answer> {
    const { number, floor = 1, epoch = 1, attempt = 1, id, key } = numbered
    const draft = new Draft(this.#attributes(agent, numbered))
    const extra = key === undefined ? undefined : { key, deadline: undefined }
    this.#messageBuilder.stamp(draft, draft.attributes, { id, parent: undefined, extra })
    this.#messageBuilder.encode(draft, data, 'messagepack')
    const { promise, resolve } = Promise.withResolvers<Answer>()
    const link = this.#links.to(this.#to, PROTOCOL, 'normal')
    this.#pointToPoint.track(
      link,
      draft,
      attempt,
      {
        timeout: 60_000,
        acknowledged: () => resolve('done'),
        recognised: () => resolve('again'),
        failed: (error) => resolve((error as MeshError).code)
      },
      { epoch, number, floor }
    )
    return promise
  }

  /** Aborts the stream, so no more answers arrive on it. */
  cut(): void {
    for (const link of this.#links.all()) link.abort(new MeshError('ERR_LINK_CLOSED', 'cut'))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#pointToPoint.stop()
    await this.#links.stop()
    await this.#host.stop()
  }

  #attributes(target: string, { mode = 'exactly-once', timeout = 5_000, type, source }: Numbered): AttributeSet {
    return {
      source: source ?? `phoenix://${this.peer}/producer`,
      type: type ?? 'phoenix.agent.message.send',
      guarantee: { mode, ordering: 'none', timeout, acknowledgmentRequired: true },
      // A busy worker keeps a message that names its node. This sender cannot take one back.
      routing: { pattern: 'point-to-point', target, peer: this.#to, priority: 'normal' },
      lineage: this.#messageBuilder.lineage
    }
  }
}
