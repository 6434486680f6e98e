/** The snapshot format of the topic table. */

import { ByteReader, ByteWriter } from '../../../../protocols/envelope/bytes.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import {
  readChanges,
  readFingerprint,
  readList,
  readText,
  writeChanges,
  writeFingerprint,
  writeList
} from '../../../../protocols/replicated-topics/fields.ts'
import type { TopicLog } from '../core/topic-log.ts'
import { TopicTable } from '../core/topic-table.ts'

const VERSION = 1

/** `fragments` are the entries of a command that is not complete yet. */
export interface TableSnapshot {
  readonly table: TopicTable
  readonly fragments: readonly Uint8Array[]
}

/** Layout, in varints: version, fragments, the log's counters, its maps, its batches and the consumers. */
export function encodeTable({ table, fragments }: TableSnapshot): Uint8Array {
  const { log } = table
  const out = new ByteWriter(65_536).number(VERSION)
  writeList(out, fragments, (fragment) => out.bytes(fragment))
  for (const value of [log.first - 1, log.time, log.run, log.evictedAt, log.evictedFloor]) out.number(value)
  writeList(out, log.evicted, ([key, last]) => out.text(key).number(last))
  writeList(out, log.producers, ([key, { serial, first }]) => out.text(key).number(serial).number(first))
  writeList(out, log.fingerprints, ([key, { sequence, time }]) =>
    writeFingerprint(out, key).number(sequence).number(time)
  )
  writeList(out, log.runs, ([run, end]) => out.number(run).number(end))
  writeBatches(out, log)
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

/** Pages and times are differences. A topic is its position among the topics so far, and then its name if it is new. */
function writeBatches(out: ByteWriter, log: TopicLog): void {
  const topics = new Map<string, number>()
  let previous = { page: 0, time: 0 }
  writeList(out, log.batchesAfter(0), (batch) => {
    out.number(batch.page - previous.page).number(batch.time - previous.time)
    out.number(batch.item).number(batch.size)
    writeList(out, batch.spans, ({ key, last, count }) => {
      const known = topics.get(key)
      if (known === undefined) out.number(topics.set(key, topics.size).size - 1).text(key)
      else out.number(known)
      out.number(last).number(count)
    })
    previous = batch
  })
}

/** Throws `ERR_CORRUPT`. */
export function decodeTable(bytes: Uint8Array): TableSnapshot {
  try {
    return readTable(new ByteReader(bytes))
  } catch (cause) {
    const problem = `The snapshot of the replicated topics is unreadable: ${(cause as Error).message}.`
    throw new MeshError('ERR_CORRUPT', `${problem} If a later release wrote it, upgrade this node.`, { cause })
  }
}

function readTable(input: ByteReader): TableSnapshot {
  const table = new TopicTable()
  const { log } = table
  const text = (): string => readText(input)
  const number = (): number => input.number()
  input.number(VERSION, VERSION)
  const fragments = readList(input, () => new Uint8Array(input.bytes(input.left)))
  Object.assign(log, { head: number(), time: number(), run: number(), evictedAt: number(), evictedFloor: number() })
  readList(input, () => log.evicted.set(text(), number()))
  readList(input, () => log.producers.set(text(), { serial: number(), first: number() }))
  readList(input, () => log.fingerprints.set(readFingerprint(input), { sequence: number(), time: number() }))
  readList(input, () => log.runs.set(number(), number()))
  const topics: string[] = []
  let previous = { page: 0, time: 0 }
  readList(input, () => {
    const fields = { page: previous.page + number(), time: previous.time + number(), item: number(), size: number() }
    const spans = readList(input, () => ({
      key: (topics[input.number(topics.length)] ??= text()),
      last: number(),
      count: number()
    }))
    previous = log.add({ ...fields, spans })
  })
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
