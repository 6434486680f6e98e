import assert from 'node:assert/strict'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Change } from '../../../src/base/core/change.ts'
import { IdempotentReceiver } from '../../../src/delivery/receiver/idempotent-receiver.ts'
import type { Flushable } from '../../../src/links/flow/flush-scheduler.ts'
import type { Inbound } from '../../../src/messaging/point-to-point/inbound.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import type { Store } from '../../../src/storage/types.ts'

const EPOCH = 1_700_000_000_000
const NOW = EPOCH + 1_000

/** One transmission and its answer. */
class Copy implements Inbound {
  readonly message = {} as Message
  readonly target = 'worker'
  readonly instance = undefined
  readonly attempt = 1
  readonly timeout = 5_000
  readonly bytes = 100
  readonly bounded = true
  readonly orphaned = false
  readonly peer: string
  readonly position: ProducerSequence
  answers: string[] = []

  constructor(peer: string, number: number, floor = 1, epoch = EPOCH) {
    this.peer = peer
    this.position = { epoch, number, floor }
  }
  detach(): void {}
  release(): void {}
  pause(): void {}
  done(): void {
    this.answers.push('done')
  }
  again(): void {
    this.answers.push('again')
  }
  refuse(error: unknown): void {
    this.answers.push((error as MeshError).code)
  }
}

/** A store whose writes and reads the test completes. */
class SlowStore implements Store {
  readonly keys = (): string[] => [...this.#disk.keys()]
  readonly id = '0'.repeat(32)
  readonly durable = true
  readonly writes: { changes: readonly Change[]; ended: PromiseWithResolvers<void> }[] = []
  readonly #disk = new Map<string, { value: Uint8Array | undefined; version: number }>()
  #version = 0
  reads = 0
  reading: Promise<void> | undefined

  #seen(key: string): { value: Uint8Array | undefined; version: number } | undefined {
    for (const { changes } of this.writes.toReversed()) {
      const change = changes.find((one) => one.key === key)
      if (change !== undefined) return { value: change.value, version: this.#versions.get(change)! }
    }
    return this.#disk.get(key)
  }
  readonly #versions = new Map<Change, number>()

  async get(key: string): Promise<Uint8Array | undefined> {
    this.reads++
    await this.reading
    return this.#seen(key)?.value
  }
  version(key: string): number {
    return this.#seen(key)?.version ?? 0
  }
  write(changes: readonly Change[]): Promise<void> {
    const version = ++this.#version
    for (const change of changes) this.#versions.set(change, version)
    const ended = Promise.withResolvers<void>()
    this.writes.push({ changes, ended })
    return ended.promise
  }
  writeLater(changes: readonly Change[]): void {
    void this.write(changes)
  }
  async sync(): Promise<void> {
    await Promise.all(this.writes.map(({ ended }) => ended.promise))
  }
  succeed(): void {
    const { changes, ended } = this.writes.shift()!
    for (const change of changes) {
      this.#disk.set(change.key, { value: change.value, version: this.#versions.get(change)! })
    }
    ended.resolve()
  }
  fail(): void {
    for (const { ended } of this.writes.splice(0)) ended.reject(new MeshError('ERR_STORAGE', 'no space'))
  }
  async *entries(): AsyncGenerator<readonly [string, Uint8Array]> {}
  async close(): Promise<void> {}
}

function receiver(store: Store, maxProducers?: number, maxRecords?: number) {
  const begun: Inbound[] = []
  const events: object[] = []
  const due: Flushable[] = []
  const iteration = { number: 0, schedule: (one: Flushable) => void due.push(one) }
  const deliver = (inbound: Inbound): void => void begun.push(inbound)
  const after = (_ms: number, flush: () => void) => {
    due.push({ flush })
    return { cancel: () => {} }
  }
  const parts = {
    store: () => store,
    clock: { after, now: () => NOW },
    emit: (event: object) => void events.push(event),
    iteration,
    deliver,
    entropy: 5,
    maxProducers,
    maxRecords
  }
  const idempotent = new IdempotentReceiver(parts)
  const arrive = async (...copies: Copy[]): Promise<void> => {
    for (const copy of copies) idempotent.receive(copy)
    await settled()
  }
  const endTurn = async (): Promise<void> => {
    for (const one of due.splice(0)) one.flush()
    await settled()
  }
  /** Runs the handler if the copy reaches it, and returns the answer. */
  const handle = async (copy: Copy): Promise<string> => {
    await arrive(copy)
    for (const inbound of begun.splice(0)) inbound.done()
    await endTurn()
    return copy.answers.join()
  }
  return { idempotent, begun, arrive, endTurn, handle, events }
}

const settled = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve))

describe('the idempotent receiver', () => {
  it('delivers once, acknowledges after the write and acknowledges duplicates', async () => {
    const store = new SlowStore()
    const { begun, arrive, endTurn } = receiver(store)
    const [first, second, third] = [new Copy('a', 1), new Copy('a', 1), new Copy('a', 1)]
    await arrive(first)
    begun[0]!.done()
    await endTurn()
    await arrive(second)
    assert.deepEqual([first.answers, second.answers], [[], []], 'not on disk')
    store.succeed()
    await settled()
    await arrive(third)
    assert.deepEqual([first.answers, second.answers, third.answers], [['done'], ['done'], ['again']])
    assert.equal(begun.length, 1)
  })

  it('batches one iteration into one write, with one record per sender', async () => {
    const store = new SlowStore()
    const { begun, arrive, endTurn } = receiver(store)
    const copies = [1, 2, 3].flatMap((number) => [new Copy('a', number), new Copy('b', number)])
    await arrive(...copies)
    for (const inbound of begun) inbound.done()
    await endTurn()
    assert.deepEqual(
      store.writes.map(({ changes }) => changes.map(({ key }) => key)),
      [['inbox/a', 'inbox/b']]
    )
    store.succeed()
    await settled()
    assert.ok(copies.every(({ answers }) => answers.join() === 'done'))
  })

  it('detects duplicates after a restart', async () => {
    const store = createMemoryStore()
    const before = receiver(store)
    await before.arrive(new Copy('a', 1), new Copy('a', 3))
    for (const inbound of before.begun) inbound.done()
    await before.endTurn()
    const after = receiver(store)
    const copies = [new Copy('a', 1), new Copy('a', 2), new Copy('a', 3)]
    await after.arrive(...copies)
    assert.deepEqual(
      copies.map(({ answers }) => answers.join()),
      ['again', '', 'again']
    )
    assert.equal(after.begun.length, 1)
  })

  it('queues messages in order while a record loads', async () => {
    const store = new SlowStore()
    const reading = Promise.withResolvers<void>()
    store.reading = reading.promise
    const { begun, arrive } = receiver(store)
    await arrive(new Copy('a', 1), new Copy('a', 2), new Copy('a', 1))
    assert.equal(begun.length, 0)
    reading.resolve()
    await settled()
    await arrive(new Copy('a', 3))
    assert.deepEqual(
      begun.map(({ position }) => position!.number),
      [1, 2, 3]
    )
    assert.equal(store.reads, 1)
  })

  it('rejects queued messages if the load fails, and retries it for the next', async () => {
    const store = new SlowStore()
    store.reading = Promise.reject(new MeshError('ERR_STORAGE', 'no disk'))
    const { begun, arrive } = receiver(store)
    const refused = new Copy('a', 1)
    await arrive(refused)
    assert.deepEqual(refused.answers, ['ERR_STORAGE'])
    store.reading = undefined
    await arrive(new Copy('a', 1))
    assert.equal(begun.length, 1)
  })

  it('rejects a corrupt record', async () => {
    const store = createMemoryStore()
    await store.write([{ key: 'inbox/a', value: Uint8Array.from([1, 5, 1, 0x80]) }])
    const { arrive } = receiver(store)
    const refused = new Copy('a', 1)
    await arrive(refused)
    assert.deepEqual(refused.answers, ['ERR_CORRUPT'])
  })

  it('acknowledges nothing that could not be written, and retries the write without the handler', async () => {
    const store = new SlowStore()
    const { begun, arrive, endTurn } = receiver(store)
    const [first, copy] = [new Copy('a', 1), new Copy('a', 1)]
    await arrive(first)
    begun[0]!.done()
    await endTurn()
    await arrive(copy)
    store.fail()
    await settled()
    assert.deepEqual([first.answers, copy.answers], [[], []])
    await endTurn()
    store.succeed()
    await settled()
    assert.deepEqual([first.answers, copy.answers], [['done'], ['done']])
    assert.equal(begun.length, 1)
  })

  it('does not record a failed delivery in a write that races its rollback', async () => {
    const store = new SlowStore()
    const { begun, arrive } = receiver(store)
    const [lost, next] = [new Copy('a', 1), new Copy('a', 2)]
    await arrive(lost, next)
    const first = begun[0]!.commit!([{ key: 'state/x', value: Uint8Array.of(1) }])
    const told = assert.rejects(first, { code: 'ERR_STORAGE' })
    // The disk fails, then a handler commits before the rejection is observed.
    store.fail()
    const second = begun[1]!.commit!([{ key: 'state/x', value: Uint8Array.of(2) }])
    await assert.rejects(second, { code: 'ERR_STORAGE' })
    await told
    assert.deepEqual(store.writes, [], 'no record in which the lost one is done')
    await arrive(new Copy('a', 2))
    store.succeed() // the disk check
    await settled()
    void begun[2]!.commit!([])
    store.succeed()
    await settled()
    const again = new Copy('a', 1)
    await arrive(again)
    assert.equal(begun.length, 4, 'the lost one is handled')
  })

  it('stores a commit and its delivery record in one write', async () => {
    const store = new SlowStore()
    const { begun, arrive } = receiver(store)
    const copy = new Copy('a', 1)
    await arrive(copy)
    const committed = begun[0]!.commit!([{ key: 'state/x', value: Uint8Array.of(1) }])
    assert.deepEqual(
      store.writes.map(({ changes }) => changes.map(({ key }) => key)),
      [['state/x', 'inbox/a']]
    )
    assert.deepEqual(copy.answers, [])
    store.succeed()
    await committed
    assert.deepEqual(copy.answers, ['done'])
  })

  it('rejects concurrent duplicates with the original, and accepts the retry', async () => {
    const { begun, arrive } = receiver(createMemoryStore())
    const [first, second] = [new Copy('a', 1), new Copy('a', 1)]
    await arrive(first, second)
    begun[0]!.refuse(new MeshError('ERR_TIMEOUT', 'late'))
    begun[0]!.done()
    assert.deepEqual([first.answers, second.answers], [['ERR_TIMEOUT'], ['ERR_TIMEOUT']])
    await arrive(new Copy('a', 1))
    assert.equal(begun.length, 2)
  })

  it('fences an old epoch but finishes its running deliveries', async () => {
    const { begun, arrive, endTurn } = receiver(createMemoryStore())
    const old = new Copy('a', 1)
    await arrive(old, new Copy('a', 1, 1, EPOCH + 1))
    const late = new Copy('a', 2)
    await arrive(late)
    for (const inbound of begun) inbound.done()
    await endTurn()
    assert.deepEqual([old.answers, late.answers], [['done'], ['ERR_FENCED']])
    assert.equal(begun.length, 2)
  })

  it('bounds the sender cache and reloads evicted senders', async () => {
    const store = createMemoryStore()
    const { idempotent, begun, arrive, endTurn } = receiver(store, 10)
    for (let i = 0; i < 100; i++) {
      await arrive(new Copy(`host-${i}`, 1))
      begun.at(-1)!.done()
      await endTurn()
      assert.ok(idempotent.size <= 10)
    }
    const copies = Array.from({ length: 100 }, (_, i) => new Copy(`host-${i}`, 1))
    for (const copy of copies) await arrive(copy)
    assert.ok(copies.every(({ answers }) => answers.join() === 'again'))
    assert.equal(begun.length, 100)
  })

  it('does not evict a sender with deliveries in progress', async () => {
    const { idempotent, begun, arrive, endTurn } = receiver(createMemoryStore(), 1)
    await arrive(new Copy('a', 1), new Copy('b', 1), new Copy('c', 1))
    assert.equal(idempotent.size, 3)
    const copy = new Copy('a', 1)
    await arrive(copy)
    begun[0]!.done()
    await endTurn()
    assert.deepEqual(copy.answers, ['done'])
  })

  describe('with more senders than records', () => {
    const firstOf = (i: number, epoch = EPOCH + i): Copy => new Copy(`host-${i}`, 1, 1, epoch)

    it('keeps the recently active senders, and runs no duplicate of the others after a restart', async () => {
      const store = createMemoryStore()
      const { handle, events } = receiver(store, 2, 32)
      for (let i = 0; i < 200; i++) {
        assert.equal(await handle(firstOf(i)), 'done')
        if (i % 20 === 0) assert.equal(await handle(new Copy('regular', i + 1)), 'done')
        assert.ok(store.keys('inbox/').length <= 33)
      }
      assert.deepEqual(events[0], { kind: 'senders-forgotten', count: 2 })
      const after = receiver(store, 2, 32)
      for (let i = 0; i < 200; i++) assert.equal(await after.handle(firstOf(i)), i < 170 ? 'ERR_FENCED' : 'again')
      assert.equal(await after.handle(firstOf(0, NOW)), 'done')
      assert.equal(await after.handle(firstOf(0)), 'ERR_FENCED')
    })

    it('stays bounded if each process sees one new sender', async () => {
      const store = createMemoryStore()
      for (let i = 0; i < 100; i++) assert.equal(await receiver(store, 2, 32).handle(firstOf(i)), 'done')
      assert.ok(store.keys('inbox/').length <= 33)
    })

    it('reads every record of a larger store, and deletes both parts when a new sender arrives', async () => {
      const store = createMemoryStore()
      for (let i = 0; i < 100; i++) {
        const key = `inbox/host-${i}`
        await store.write([
          { key, value: Uint8Array.of(1, 7, 1, 3, 3, 0) },
          { key: `${key}/old`, value: Uint8Array.of(1, 7, 1, 0) }
        ])
      }
      const { handle } = receiver(store, 2, 32)
      for (let i = 0; i < 100; i++) assert.equal(await handle(firstOf(i, 7)), 'again')
      await handle(firstOf(100))
      assert.equal(store.keys('inbox/host').length, 2 * 30 + 1)
    })

    it('keeps the record of a sender whose handler is running', async () => {
      const store = createMemoryStore()
      const { handle, arrive, begun } = receiver(store, 2, 8)
      await handle(new Copy('slow', 1))
      await arrive(new Copy('slow', 2))
      begun.length = 0
      for (let i = 0; i < 30; i++) await handle(firstOf(i))
      assert.equal(await receiver(store).handle(new Copy('slow', 1)), 'again')
    })

    it('bounds the records with future epochs, which fence no other sender', async () => {
      const store = createMemoryStore()
      const { handle } = receiver(store, 2, 8)
      for (let i = 0; i < 50; i++) await handle(firstOf(i, 2 ** 50))
      assert.ok(store.keys('inbox/').length <= 16)
      assert.equal(await handle(firstOf(0, 2 ** 50)), 'again')
      assert.equal(await handle(firstOf(50, 2 ** 50)), 'ERR_LIMIT')
      assert.equal(await handle(firstOf(51)), 'done')
    })

    it('runs no duplicate if the deletion fails', async () => {
      const store = createMemoryStore()
      const write = store.write.bind(store)
      store.write = (changes, kind) =>
        kind === 'drain' ? Promise.reject(new MeshError('ERR_STORAGE', 'no space')) : write(changes)
      const { handle, events } = receiver(store, 2, 8)
      for (let i = 0; i < 20; i++) await handle(firstOf(i))
      for (let i = 0; i < 20; i++) assert.equal(await handle(firstOf(i)), 'again')
      assert.deepEqual(events, [])
    })
  })

  it('signals when all records are stored', async () => {
    const store = new SlowStore()
    const { idempotent, begun, arrive, endTurn } = receiver(store)
    await idempotent.quiet()
    await arrive(new Copy('a', 1))
    begun[0]!.done()
    let quiet = false
    const told = idempotent.quiet().then(() => {
      quiet = true
    })
    await endTurn()
    assert.equal(quiet, false)
    store.succeed()
    await told
  })
})
