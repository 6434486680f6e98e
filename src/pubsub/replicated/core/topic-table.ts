/** The replicated state of the topics group: its log's index, and the positions of its consumers. */

import { LETTERS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Command, ConsumerName, EntryChange, Section } from '../../../../protocols/replicated-topics/messages.ts'
import { type StoredBatch, TopicLog } from './topic-log.ts'

/** A position that the group keeps, for one subscription at a time or for the members of a queue group. */
export interface Consumer {
  readonly key: string
  readonly pattern: string
  /** Empty unless it is a queue group. */
  readonly queue: string
  name: string
  /** A consumer that is not durable expires once it has been without members for a while. */
  durable: boolean
  /** The open subscriptions. A new leader waits for them before it gives their work to others. */
  readonly members: Set<string>
  /** The log index and time of the last change of members. */
  generation: number
  changedAt: number
  /** A subscription's cursors, or a queue group's failure counts. The table does not interpret them. */
  readonly entries: Map<string, Uint8Array>
  entryBytes: number
  /** A queue group reads the publications above this one. */
  readonly start: number
  /** It has finished every publication up to `read`, except those in `open`. */
  read: number
  /** In ascending order. */
  readonly open: Set<number>
  /** Publications above `read` that members have finished for an earlier leader. */
  readonly early: Set<number>
  /** The evicted publications that no member's application has been told about. */
  missed: number
}

/** The estimated memory of an entry beyond its bytes. */
const ENTRY_OVERHEAD = 64

/** A queue group has a position for each pattern. A subscription has one for its agent and name. */
export function consumerKey({ agent, name, pattern, queue }: ConsumerName): string {
  return JSON.stringify(queue === undefined ? ['name', agent, name] : ['queue', queue, pattern])
}

export function entrySize(key: string, value: Uint8Array | undefined): number {
  return value === undefined ? 0 : key.length + value.length + ENTRY_OVERHEAD
}

/** The sequence number up to which a queue group has finished every publication. */
export function finishedOf({ read, open }: Consumer): number {
  return (open.values().next().value ?? read + 1) - 1
}

function advance(consumer: Consumer, progress: Extract<Section, { kind: 'progress' }>): void {
  const { open, early } = consumer
  consumer.read = progress.read
  consumer.missed = progress.missed
  for (const sequence of progress.opened) open.add(sequence)
  for (const sequence of progress.closed) open.delete(sequence)
  for (const sequence of progress.early) early.add(sequence)
  for (const sequence of early) if (sequence <= progress.read) early.delete(sequence)
}

/** It depends only on the commands. The leader checks limits and permissions before it proposes them. */
export class TopicTable {
  readonly log = new TopicLog()
  readonly consumers = new Map<string, Consumer>()
  /** The consumers of each queue name. */
  readonly queues = new Map<string, Set<Consumer>>()
  /** Its entries are the dead letters. It is no position, so it is not in `consumers` or in `entryBytes`. */
  letters: Consumer | undefined
  entryBytes = 0
  /** Increases when a consumer is created or deleted. Not replicated. */
  revision = 0
  /** Set on the leader. Called after a command that has stored publications. */
  onStored: ((batches: readonly StoredBatch[]) => void) | undefined

  apply({ time, run, retention, sections }: Command, index: number): void {
    const { log } = this
    const batches: StoredBatch[] = []
    log.time = Math.max(log.time, time)
    for (const [item, section] of sections.entries()) {
      const stored =
        section.kind === 'batch'
          ? log.append(section, index, item, run)
          : 'consumer' in section
            ? this.#change(section, index)
            : log.thin(section, index, item)
      if (stored !== undefined) batches.push(stored)
    }
    log.evict(retention)
    if (batches.length > 0) this.onStored?.(batches)
  }

  #change(section: Extract<Section, { consumer: string }>, index: number): undefined {
    const known = section.consumer === LETTERS ? this.letters : this.consumers.get(section.consumer)
    const consumer = known ?? (section.kind === 'attach' && this.#create(section))
    if (consumer === false) return
    if (section.kind === 'save') {
      if (consumer.members.has(section.member)) this.save(consumer, section.changes)
    } else if (section.kind === 'progress') advance(consumer, section)
    else this.#changeMembers(consumer, section, index)
  }

  #create({ consumer: key, name, pattern, queue, durable, after }: Extract<Section, { kind: 'attach' }>): Consumer {
    const start = Math.min(after ?? this.log.head, this.log.head)
    return this.addConsumer({ key, name, pattern, queue, durable, start, read: start, generation: 0, changedAt: 0 })
  }

  addConsumer(fields: Omit<Consumer, 'members' | 'entries' | 'entryBytes' | 'open' | 'early' | 'missed'>): Consumer {
    const sets = { members: new Set<string>(), open: new Set<number>(), early: new Set<number>() }
    const consumer: Consumer = { ...fields, ...sets, entries: new Map(), entryBytes: 0, missed: 0 }
    if (consumer.key === LETTERS) this.letters = consumer
    else this.consumers.set(consumer.key, consumer)
    const { queue } = consumer
    if (queue !== '') this.queues.set(queue, (this.queues.get(queue) ?? new Set<Consumer>()).add(consumer))
    this.revision++
    return consumer
  }

  #changeMembers(consumer: Consumer, section: Extract<Section, { kind: 'attach' | 'detach' }>, index: number): void {
    const { members } = consumer
    if (section.kind === 'attach') {
      if (consumer.queue === '') members.clear()
      if (section.durable) [consumer.durable, consumer.name] = [true, section.name]
      members.add(section.member)
    } else if (!members.delete(section.member) && members.size > 0) return
    consumer.generation = index
    consumer.changedAt = this.log.time
    if (section.kind === 'attach' || !section.forget || members.size > 0) return
    this.consumers.delete(consumer.key)
    const namesakes = this.queues.get(consumer.queue)
    if (namesakes?.delete(consumer) && namesakes.size === 0) this.queues.delete(consumer.queue)
    this.entryBytes -= consumer.entryBytes
    this.revision++
  }

  save(consumer: Consumer, changes: readonly EntryChange[]): void {
    for (const { key, value } of changes) {
      const growth = entrySize(key, value) - entrySize(key, consumer.entries.get(key))
      consumer.entryBytes += growth
      if (consumer !== this.letters) this.entryBytes += growth
      if (value === undefined) consumer.entries.delete(key)
      else consumer.entries.set(key, value)
    }
  }
}
