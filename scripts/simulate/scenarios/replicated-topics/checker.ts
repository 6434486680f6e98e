/**
 * The guarantees of replicated topics, checked against a recorded history:
 *
 * - Each accepted publication is stored once, under its sequence number and in its publisher's order.
 * - Each acknowledged subscription and queue group gets every publication, or `ERR_GAP` after an eviction.
 * - A position that the voters keep loses publications only for their age.
 * - Work is repeated only after a crash, a pause, a partition, or a fault of the voters other than a change of leader.
 *   An at-most-once subscription gets nothing twice.
 * - Every backlog drains once the faults end.
 */

import { matches } from '../../../../src/base/core/topic-pattern.ts'
import { Violation } from '../../violation.ts'
import type { History, Reading, Stored } from './history.ts'

/** A member of a queue group may get its own message back after each of its lapsed leases. */
const MAX_RUNS_BY_ONE = 3

function must(holds: boolean, invariant: string, details: Record<string, unknown>): void {
  if (!holds) throw new Violation(invariant, details)
}

/** Throws a `Violation`. It holds at any time. */
export function checkHistory(history: History): void {
  const [problem] = history.problems
  if (problem !== undefined) throw new Violation(...problem)
  const byId = new Map(history.log.flatMap((stored) => (stored.isReplay ? [] : [[stored.id, stored] as const])))
  checkLog(history, byId)
  for (const reading of history.readings) {
    const got = reading.deliveries.map(({ id }) => byId.get(id)!)
    const { position, pattern } = reading
    const isWanted = (one: Stored | undefined): boolean => one !== undefined && matches(pattern, one.topic)
    must(got.every(isWanted), 'a subscription gets only stored publications of its topics', { position, got })
    if (!isAcknowledged(reading))
      must(new Set(got).size === got.length, 'an at-most-once subscription gets nothing twice', { position, got })
    else if (reading.options.queue === undefined) checkOrder(history, reading, got)
    checkGaps(history, reading, got)
  }
  for (const readings of positionsOf(history)) checkRepeats(readings)
}

function isFor(pattern: string, { topic, isReplay }: Stored): boolean {
  return !isReplay && matches(pattern, topic)
}

function isAcknowledged({ options }: Reading): boolean {
  return Object.keys(options).length > 0
}

function positionsOf({ readings }: History): Reading[][] {
  return [...Map.groupBy(readings.filter(isAcknowledged), ({ position }) => position).values()]
}

function checkLog({ log, publications, mayFill }: History, byId: ReadonlyMap<number, Stored>): void {
  for (const stored of log)
    must(stored.isReplay || byId.get(stored.id) === stored, 'a publication is stored once', { stored })
  const latest = new Map<string, number>()
  for (const publication of publications) {
    const { id, topic, publisher, attempts, accepted, isRefused } = publication
    const stored = byId.get(id)
    const details = { publication, stored }
    const isThere = (sequence: number): boolean => sequence === stored?.sequence && topic === stored.topic
    must(accepted.every(isThere), 'an accepted publication is stored under its sequence number', details)
    if (stored === undefined || attempts > 1) continue
    must(!isRefused, 'a publication that is reported as not stored is not stored', details)
    const line = mayFill ? `${publisher} ${topic}` : publisher
    must(stored.sequence > (latest.get(line) ?? 0), "the log keeps each publisher's order", details)
    latest.set(line, stored.sequence)
  }
}

/** One subscription follows the log, and skips only evicted publications, after a gap. */
function checkOrder({ log }: History, reading: Reading, got: readonly Stored[]): void {
  const { position, pattern, options, readyAt, deliveries, gaps } = reading
  const isOwed = (one: Stored): boolean => isFor(pattern, one) && (options.from !== 'start' || one.evictedAt > readyAt)
  for (const [index, stored] of got.entries()) {
    const { sequence = stored.sequence, at } = deliveries[index]!
    const previous = got[index - 1]
    const details = { position, stored, previous }
    must(sequence === stored.sequence, 'all readers agree on sequence numbers', { ...details, sequence })
    if (previous === undefined) continue
    must(previous.sequence < sequence, 'a subscription follows the order of the log', details)
    const skipped = log.slice(previous.sequence, sequence - 1).filter(isOwed)
    const isReported = gaps.some((gap) => gap.index === index) && skipped.every(({ evictedAt }) => evictedAt <= at)
    must(skipped.length === 0 || isReported, 'a subscription skips nothing silently', { ...details, skipped })
  }
}

function checkGaps(
  { log, evictsForAge }: History,
  { position, pattern, options, gaps }: Reading,
  got: readonly Stored[]
): void {
  for (const { at, index } of gaps) {
    must(evictsForAge || options.durable !== 'replicated', 'the log keeps what a position needs', { position, at })
    const after = options.queue === undefined ? (got[index - 1]?.sequence ?? 0) : 0
    const isReal = log.slice(after).some((one) => one.evictedAt <= at && isFor(pattern, one))
    must(isReal, 'a gap follows an eviction of one of its topics', { position, pattern, at, after })
  }
}

/** Graceful stops and changes of leader repeat nothing. */
function checkRepeats(readings: readonly Reading[]): void {
  const all = readings.flatMap((reading) => reading.deliveries.map((delivery) => ({ reading, delivery })))
  const sorted = all.toSorted((a, b) => a.delivery.at - b.delivery.at)
  for (const [id, runs] of Map.groupBy(sorted, ({ delivery }) => delivery.id)) {
    const details = { id, position: runs[0]!.reading.position, runs: runs.map((run) => run.reading.process.name) }
    // A stop does not wait for the current message of a subscription on disk.
    const undisturbed = runs.filter(({ reading: { process, options, deliveries }, delivery }) => {
      return !process.isTroubled && !(options.durable === true && delivery === deliveries.at(-1))
    })
    must(undisturbed.length <= 1, 'only the work of a troubled process is repeated', details)
    for (const own of Map.groupBy(runs, ({ reading }) => reading).values())
      must(own.length <= MAX_RUNS_BY_ONE, 'repeats are bounded', details)
  }
}

/** Returns a publication that an open subscription, or its position, has neither finished nor been told about. */
export function findOwed(history: History): Record<string, unknown> | undefined {
  const open = positionsOf(history).flatMap((all) =>
    all.filter(({ isOpen }) => isOpen).map((one) => [one, all] as const)
  )
  for (const [{ position, pattern, options }, readings] of open) {
    const readyAt = Math.min(...readings.map((reading) => reading.readyAt))
    const deliveries = readings.flatMap((reading) => reading.deliveries)
    const finished = new Set(deliveries.filter(({ finishedAt }) => Number.isFinite(finishedAt)).map(({ id }) => id))
    const toldAt = Math.max(...readings.flatMap(({ gaps }) => gaps.map(({ at }) => at)))
    const isOwed = (one: Stored): boolean =>
      isFor(pattern, one) &&
      (options.from === 'start' ? one.evictedAt > readyAt : history.publications[one.id]!.at > readyAt)
    const stored = history.log.find((one) => isOwed(one) && !finished.has(one.id) && one.evictedAt > toldAt)
    if (stored !== undefined) return { position, pattern, options, readyAt, stored }
  }
  return undefined
}

/** Throws a `Violation`. It holds once the faults have ended and the readers have caught up. */
export function checkNothingOwed(history: History): void {
  const owed = findOwed(history)
  if (owed !== undefined) throw new Violation('a subscription gets every publication or a gap', owed)
}
