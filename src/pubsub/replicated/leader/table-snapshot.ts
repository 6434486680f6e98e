/** The snapshot format of the topic table. */

import { ByteReader, ByteWriter } from '../../../../protocols/envelope/bytes/bytes.ts'
import { COMMAND_VERSION } from '../../../../protocols/replicated-topics/constants.ts'
import {
  readChanges,
  readFingerprint,
  readList,
  readText,
  writeChanges,
  writeFingerprint,
  writeList
} from '../../../../protocols/replicated-topics/fields.ts'
import { readOrFail, type TableSnapshot } from '../../../consensus/paged/paged-state.ts'
import type { Loss, TopicLog } from '../core/topic-log.ts'
import { TopicTable } from '../core/topic-table.ts'

/** Layout, in varints: version, fragments, the log's counters, its maps, its batches, its holes and the consumers. */
export function encodeTable({ table, fragments }: TableSnapshot<TopicTable>): Uint8Array {
  const { log } = table
  const out = new ByteWriter(65_536).number(COMMAND_VERSION)
  writeList(out, fragments, (fragment) => out.bytes(fragment))
  for (const value of [log.first - 1, log.time, log.run, log.evictedAt, log.evictedFloor]) out.number(value)
  for (const losses of [log.evicted, log.floors])
    writeList(out, losses, ([key, { last, at }]) => out.text(key).number(last).number(at))
  writeList(out, log.producers, ([key, { serial, first }]) => out.text(key).number(serial).number(first))
  writeList(out, log.fingerprints, ([key, { sequence, time }]) =>
    writeFingerprint(out, key).number(sequence).number(time)
  )
  writeList(out, log.runs, ([run, end]) => out.number(run).number(end))
  writeBatches(out, log)
  out.number(log.head).number(log.evictedTo).number(log.evictions)
  writeList(out, [...table.consumers.values(), ...(table.letters ? [table.letters] : [])], (consumer) => {
    out.text(consumer.key).text(consumer.name).text(consumer.pattern).text(consumer.queue)
    out.number(Number(consumer.durable)).number(consumer.start).number(consumer.read)
    out.number(consumer.generation).number(consumer.changedAt)
    writeList(out, consumer.members, (member) => out.text(member))
    for (const set of [consumer.open, consumer.early]) writeList(out, set, (sequence) => out.number(sequence))
    out.number(consumer.missed)
    writeChanges(
      out,
      consumer.entries.entries().map(([key, value]) => ({ key, value }))
    )
  })
  return out.view()
}

/**
 * Times are differences. A batch ends with the size of the hole before it, and its count. A topic is its position among
 * the topics so far, and then its name if it is new.
 */
function writeBatches(out: ByteWriter, log: TopicLog): void {
  const topics = new Map<string, number>()
  let previous = { time: 0, first: log.first, count: 0 }
  writeList(out, log.batchesAfter(0), (batch) => {
    out.number(batch.page).number(batch.time - previous.time)
    out.number(batch.item).number(batch.size)
    writeList(out, batch.spans, ({ key, last, count }) => {
      const known = topics.get(key)
      if (known === undefined) out.number(topics.set(key, topics.size).size - 1).text(key)
      else out.number(known)
      out.number(last).number(count)
    })
    out.number(batch.first - previous.first - previous.count).number(batch.count)
    previous = batch
  })
}

/** Throws `ERR_CORRUPT`. */
export function decodeTable(bytes: Uint8Array): TableSnapshot<TopicTable> {
  return readOrFail(() => readTable(new ByteReader(bytes)), 'The snapshot of the replicated topics')
}

/** Version 1 has no holes, no floors and no counts of evictions, and its pages are differences. */
function readTable(input: ByteReader): TableSnapshot<TopicTable> {
  const table = new TopicTable()
  const { log } = table
  const text = (): string => readText(input)
  const number = (): number => input.number()
  log.version = input.number(COMMAND_VERSION, 1)
  const hasHoles = log.version > 1
  const loss = (): Loss => ({ last: number(), at: hasHoles ? number() : 0 })
  const fragments = readList(input, () => new Uint8Array(input.bytes(input.left)))
  Object.assign(log, { head: number(), time: number(), run: number(), evictedAt: number(), evictedFloor: number() })
  log.evictedTo = log.head
  for (const losses of hasHoles ? [log.evicted, log.floors] : [log.evicted])
    readList(input, () => losses.set(text(), loss()))
  readList(input, () => log.producers.set(text(), { serial: number(), first: number() }))
  readList(input, () => log.fingerprints.set(readFingerprint(input), { sequence: number(), time: number() }))
  readList(input, () => log.runs.set(number(), number()))
  const topics: string[] = []
  let previous = { page: 0, time: 0 }
  readList(input, () => {
    const fields = {
      page: (hasHoles ? 0 : previous.page) + number(),
      time: previous.time + number(),
      item: number(),
      size: number()
    }
    const spans = readList(input, () => ({
      key: (topics[input.number(topics.length)] ??= text()),
      last: number(),
      count: number()
    }))
    if (hasHoles) log.head += number()
    previous = log.add({ ...fields, spans }, hasHoles ? number() : undefined)
  })
  if (hasHoles) Object.assign(log, { head: number(), evictedTo: number(), evictions: number() })
  readList(input, () => {
    const names = { key: text(), name: text(), pattern: text(), queue: text(), durable: input.number(1) === 1 }
    const consumer = table.addConsumer({
      ...names,
      start: number(),
      read: number(),
      generation: number(),
      changedAt: number()
    })
    readList(input, () => consumer.members.add(text()))
    for (const set of [consumer.open, consumer.early]) readList(input, () => set.add(number()))
    consumer.missed = number()
    table.save(consumer, readChanges(input))
  })
  input.end()
  return { table, fragments }
}
