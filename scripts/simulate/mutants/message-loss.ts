/** Mutants of the log, outbox and delivery records, which must not lose an acknowledged message. */

import type { Mutant } from './types.ts'

const guarantee = 'acknowledged messages are never lost'

export const messageLoss: readonly Mutant[] = [
  {
    name: 'the log does not wait for its fdatasync',
    guarantee,
    scenario: 'durable',
    soon: true,
    file: 'src/storage/log/segment-log.ts',
    find: 'await file.write(bytes, at)\n  await file.sync()',
    replace: 'await file.write(bytes, at)\n  file.sync().catch(() => {})'
  },
  {
    name: 'a failed fdatasync counts as successful',
    guarantee,
    scenario: 'durable',
    file: 'src/storage/log/segment-log.ts',
    find: 'await file.write(bytes, at)\n  await file.sync()',
    replace: 'await file.write(bytes, at)\n  await file.sync().catch(() => {})'
  },
  {
    name: 'the directory is not synced after a segment is created',
    guarantee,
    scenario: 'durable',
    soon: true,
    file: 'src/storage/log/segment.ts',
    find: 'await disk.rename(name + NEW, name)\n    await disk.sync()',
    replace: 'await disk.rename(name + NEW, name)'
  },
  {
    name: 'recovery drops the records that no later record confirms as synced',
    guarantee,
    scenario: 'durable',
    file: 'src/storage/log/recovery.ts',
    find: 'return { synced: this.#synced, tail, doubtful }',
    replace: 'return { synced: this.#synced, tail: [], doubtful }'
  },
  {
    name: 'a message is reported as stored before it is written',
    guarantee,
    scenario: 'durable',
    file: 'src/delivery/sender/outbox/write-ahead.ts',
    find: 'send.copy.writes++\n',
    replace: 'send.copy.writes++\n    this.#owner.stored(writing)\n'
  },
  {
    name: 'a message leaves the outbox when it is sent',
    guarantee,
    scenario: 'durable',
    file: 'src/delivery/sender/local-outbox.ts',
    find: 'send.numbering.transmitted = true\n',
    replace:
      'send.numbering.transmitted = true\n    this.#components.store().write(this.#components.outboxStore.removal(send.copy.key)).catch(ignored)\n'
  },
  {
    name: 'the outbox is not resumed after a restart',
    guarantee,
    scenario: 'durable',
    file: 'src/delivery/sender/delivery-service.ts',
    find: 'this.#dispatcher.resume(sends)',
    replace: 'this.#dispatcher.resume([])'
  },
  {
    name: 'the outbox reuses its keys after a restart',
    guarantee,
    scenario: 'durable',
    file: 'src/delivery/sender/outbox/outbox-store.ts',
    find: 'this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))',
    replace: ''
  },
  {
    name: 'a receiver acknowledges before its record is on disk',
    guarantee,
    scenario: 'exactly-once',
    file: 'src/delivery/receiver/idempotent-receiver.ts',
    find: 'await stored\n',
    replace: 'stored.catch(() => {})\n'
  },
  {
    name: 'a delivery stays marked as done after its record failed to write',
    guarantee,
    scenario: 'exactly-once',
    file: 'src/delivery/receiver/producer.ts',
    find: 'this.#deliveries!.undone(delivery)',
    replace: ''
  },
  {
    name: 'sequence numbers are reused after a restart',
    guarantee,
    scenario: 'durable',
    soon: true,
    file: 'src/delivery/sender/sends/producer-sequences.ts',
    find: 'changes.push({ key: PREFIX + peer, value: numeral(bound) })',
    replace: ''
  },
  {
    name: "the sender's floor advances past unsettled messages",
    guarantee,
    scenario: 'durable',
    file: 'src/delivery/core/sequence-allocator.ts',
    find: 'return Math.min(this.#restored.next, this.#taken[this.#first]?.at ?? this.#next)',
    replace: 'return this.#next'
  }
]
