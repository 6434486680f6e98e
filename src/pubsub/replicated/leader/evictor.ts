/** Chooses the publications that are evicted for size. */

import { EMPTY } from '../../../../protocols/paged-groups/fields.ts'
import { BatchWriter, readBatch } from '../../../../protocols/publish-subscribe/codec.ts'
import type { Command, EvictSection, TopicSpan } from '../../../../protocols/replicated-topics/messages.ts'
import type { Proposer } from '../../../consensus/paged/proposer.ts'
import { fairCuts, sumOf } from '../../core/fair-cuts.ts'
import { diskSizeOf, type StoredBatch } from '../core/topic-log.ts'
import type { Term } from './types.ts'

/** A pass visits the whole index, so it frees this share of the budget beyond the excess. */
const SLACK = 1 / 32
/** Read publications keep this share, because subscriptions without a position may still be fetching them. */
const MIN_READ = 1 / 32
/** A leader weighs the inherited batches once the log has this share of its retention. */
const WEIGH_AT = 3 / 4
/** The rewritten bytes that are uncommitted at a time. */
const MAX_MOVING = 2 ** 20
/** Intake waits while the log exceeds its retention by this much. */
const MAX_EXCESS = 64 * 2 ** 20

/** The spans that are left of each batch that loses some. */
type Plan = Map<StoredBatch, TopicSpan[]>

/**
 * Only publications that no position needs are evicted. The largest topics lose their oldest.
 *
 * Invariant: a page that loses a publication is released. Its other publications move into the evicting command, so a
 * quiet topic never keeps a busy one's bytes on disk.
 */
export class Evictor {
  readonly #term: Term
  readonly #proposer: Pick<Proposer<unknown>, 'disks'>
  #isRunning = false
  #hasWeighed = false
  /** The size that the last pass had to leave. It exceeds the limit while positions need the whole log. */
  #left = 0

  constructor(term: Term, proposer: Pick<Proposer<unknown>, 'disks'>) {
    this.#term = term
    this.#proposer = proposer
  }

  /** The size beyond which a pass is due. */
  get #dueAt(): number {
    const { bytes } = this.#term.limits.retention
    return Math.max(bytes, this.#left + SLACK * bytes)
  }

  get isBehind(): boolean {
    return this.#isRunning && this.#term.state.table.log.bytes > this.#dueAt + MAX_EXCESS
  }

  /** Starts a pass if one is due. A failed commit ends the leadership. */
  check(): void {
    if (this.#isRunning) return
    const { state, limits } = this.#term
    const isNear = state.table.log.bytes > WEIGH_AT * limits.retention.bytes
    const { disks } = this.#proposer
    const weighs = !this.#hasWeighed && (isNear || disks.warning !== undefined || disks.kept(state) !== undefined)
    const plan = weighs ? undefined : this.#plan()
    if (plan === undefined && !weighs) return
    this.#isRunning = true
    void (plan === undefined ? this.#weigh() : this.#evict(plan)).catch(() => {}).then(() => (this.#isRunning = false))
  }

  /** Reads the batches with several topics that were stored before this node led. */
  async #weigh(): Promise<void> {
    const { state, checkLeading } = this.#term
    const { pages, table, usage } = state
    const unknown = table.log.batchesAfter(0).filter(({ spans }) => spans.length > 1 && !usage.weights.has(spans))
    for (const { page, item, spans } of [...unknown]) {
      const command = pages.missing.has(page) ? undefined : await pages.read(page).catch(() => undefined)
      checkLeading()
      if (command !== undefined) usage.weigh(spans, (command.sections[item] as EvictSection).batch)
    }
    this.#hasWeighed = true
  }

  #plan(): Plan | undefined {
    const { state, limits, fullLog } = this.#term
    const { table, usage } = state
    const isOver = table.log.bytes > this.#dueAt
    const budget = isOver ? limits.retention.bytes : this.#proposer.disks.kept(state)
    if (budget === undefined) return undefined
    const sizeOf = isOver ? ({ size }: StoredBatch): number => size : diskSizeOf
    const { read, classify } = isOver ? fullLog.count() : usage.census(table.log, table.consumers.values(), sizeOf)
    const wanted = Math.ceil((isOver ? table.log.bytes : sumOf(read)) - (1 - SLACK) * budget)
    let excess = Math.min(wanted, Math.max(0, sumOf(read) - Math.floor(MIN_READ * budget)))
    if (isOver) this.#left = table.log.bytes - excess
    const cuts = fairCuts([...read], excess)
    const plan: Plan = new Map()
    for (const batch of table.log.batchesAfter(0)) {
      // The newest batch stays, so that any accepted publication can be read.
      if (excess <= 0 || batch.first + batch.count > table.log.head) break
      const sizes = usage.divide(batch, sizeOf(batch))
      const kept = batch.spans.filter((span, index) => {
        const [kind, name] = classify(batch, span)
        const cut = kind === 'read' ? (cuts.get(name) ?? 0) : 0
        if (cut <= 0) return true
        cuts.set(name, cut - sizes[index]!)
        excess -= sizes[index]!
        return false
      })
      if (kept.length < batch.spans.length) plan.set(batch, kept)
    }
    return plan.size > 0 ? plan : undefined
  }

  async #evict(plan: Plan): Promise<void> {
    const { state, commit } = this.#term
    const { pages } = state
    const touched = new Set(plan.keys().map(({ page }) => page))
    const batches = state.table.log.batchesAfter(0).filter(({ page }) => touched.has(page))
    let moving = 0
    for (const [page, ofPage] of Map.groupBy(batches, (batch) => batch.page)) {
      const isNeeded = !pages.lost.has(page) && ofPage.some((batch) => plan.get(batch)?.length !== 0)
      const command = isNeeded && !pages.missing.has(page) ? await pages.read(page).catch(() => undefined) : undefined
      if (isNeeded && command === undefined) continue
      const sections = ofPage.map((batch) => sectionOf(batch, plan.get(batch) ?? batch.spans, command))
      commit(...sections).catch(() => {})
      for (const { batch } of sections) moving += batch.length
      if (moving < Math.min(MAX_MOVING, this.#proposer.disks.maxPending / 4)) continue
      await commit()
      moving = 0
    }
    await commit()
  }
}

/** Keeps `spans` of the batch, which is in `page`. */
function sectionOf(stored: StoredBatch, spans: readonly TopicSpan[], page: Command | undefined): EvictSection {
  const nothing = { kind: 'evict', first: stored.first, publisher: '', spans: [], indexes: [], batch: EMPTY } as const
  if (page === undefined || spans.length === 0) return nothing
  const source = page.sections[stored.item] as EvictSection
  const kept = new Set(spans.map(({ key }) => key))
  const batch = new BatchWriter({ compact: true })
  const indexes: number[] = []
  let at = 0
  readBatch(source.batch, (topic, bytes) => {
    const index = source.indexes?.[at] ?? at
    at++
    // The key of a replayed dead letter is not its topic, but its batch has no other.
    if (stored.spans.length > 1 && !kept.has(topic)) return
    batch.add(topic, bytes)
    indexes.push(index)
  })
  return { ...nothing, publisher: source.publisher, spans, indexes, batch: batch.finish() }
}
