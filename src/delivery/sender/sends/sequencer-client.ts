/** Obtains total-order sequence numbers from a consensus group. */

import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { numberIn } from '../../../consensus/core/state/sequences.ts'
import { messageSequence, queueKeyOf } from '../../../consensus/total-order/sequences.ts'
import type { OrderingGroups } from '../../../consensus/total-order/types.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'

interface Candidate {
  readonly template: Template
  readonly draft: Draft
  /** How often its number was voided. */
  readonly voids: number
}

/** Maximum sequences whose progress is cached. */
const MAX_SEQUENCES = 16_384

/**
 * The group gives each message id one number, however often it is requested. Each message also carries the highest
 * acknowledged number, so a new receiver knows where to start.
 */
export class SequencerClient {
  readonly #groups: OrderingGroups
  readonly #nonce: () => string
  /** The highest acknowledged number, by receiver-side sequence. */
  readonly #settled = new BoundedMap<string, number>(MAX_SEQUENCES)
  /** The starting points of sequences that their group had forgotten, by group and sequence. */
  readonly #begun = new BoundedMap<string, number>(MAX_SEQUENCES)
  /** The latest pending request of each `to: 'all'` sequence. */
  readonly #pending = new Map<string, Promise<unknown>>()

  /** `nonce` returns a unique string. */
  constructor(groups: OrderingGroups, nonce: () => string) {
    this.#groups = groups
    this.#nonce = nonce
  }

  /** Assigns the message its number. Rejects with `ERR_NO_CONSENSUS` or any error of `propose`. */
  async take({ template, draft, voids }: Candidate): Promise<void> {
    const { attributes } = draft
    const { extra = {} } = draft
    // The id is stable, so a restored message gets the same number.
    const id = `${attributes.source}\n${draft.idText}${voids === 0 ? '' : `\n${voids}`}`
    const sequence = await this.#next(template.group!, messageSequence(attributes, extra), id, template.timeout, true)
    draft.extra = { ...extra, sequence }
  }

  /** Obtains the number of a `to: 'all'` send. Requests are serialized to keep the call order. */
  forAll({ group, attributes }: Template, id: string | undefined, key: string, timeout: number): Promise<number> {
    const sequence = messageSequence(attributes, { key, series: 'all' })
    const unique = id === undefined ? this.#nonce() : `${attributes.source}\n${id}`
    const line = `${group}\n${sequence}`
    const before = this.#pending.get(line)
    const numbered = Promise.resolve(before).then(() => this.#next(group!, sequence, unique, timeout))
    const ended: Promise<void> = numbered.then(ignored, ignored)
    this.#pending.set(line, ended)
    void ended.then(() => {
      if (this.#pending.get(line) === ended) this.#pending.delete(line)
    })
    return numbered
  }

  /** Idempotent for a given id. */
  async #next(group: string, sequence: string, id: string, timeout: number, followsProgress = false): Promise<number> {
    const { value } = await this.#groups.withClient(group, { timeout, followsProgress }, (client, wait) =>
      client.propose('sequences', { next: sequence, id, data: undefined }, wait)
    )
    const number = numberIn(value)
    if (typeof value === 'object' && 'first' in value!) this.#begun.touch(`${group}\n${sequence}`, number - 1)
    return number
  }

  /** Clears a voided number. Returns false for a `to: 'all'` copy, whose shared number cannot change. */
  voided(draft: Draft): boolean {
    const { extra } = draft
    if (extra?.series === 'all') return false
    draft.extra = { ...extra, sequence: undefined, settled: undefined }
    return true
  }

  /** Adds the sequence's known progress to the message. Call it before each transmission. */
  attachProgress(draft: Draft): void {
    const { extra, attributes } = draft
    if (extra?.sequence === undefined) return
    const begun = this.#begun.get(`${attributes.guarantee?.group}\n${messageSequence(attributes, extra)}`)
    const known = this.#settled.get(queueKeyOf(attributes, extra)) ?? begun
    if (known !== undefined) draft.extra = { ...extra, settled: Math.min(known, extra.sequence - 1) }
  }

  acknowledged({ attributes, extra }: Draft): void {
    if (extra?.sequence === undefined) return
    const line = queueKeyOf(attributes, extra)
    this.#settled.touch(line, Math.max(this.#settled.get(line) ?? 0, extra.sequence))
  }
}

function ignored(): void {}
