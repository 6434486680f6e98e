import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import type { Disk } from '../../src/base/ports.ts'
import { type SpillHost, SpillQueue } from '../../src/storage/spill/spill-queue.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { VirtualTime } from '../../src/testing/time.ts'
import { seeded } from '../base/core/seeded.ts'

interface Item {
  id: number
  guarded: boolean
}

/** Opens a queue on a disk that survives restarts. */
class Life {
  readonly stored = new Set<number>()
  readonly failed = new Set<number>()
  readonly guarded = new Set<number>()
  readonly events: string[] = []
  readonly queue: SpillQueue<Item>
  left = 0

  constructor(disk: SimulatedDisk, time: VirtualTime, seen = (disk: Disk) => disk) {
    const host: SpillHost<Item> = {
      stored: ({ id }) => void this.stored.add(id),
      failed: ({ id }) => void this.failed.add(id),
      lost: (records) => records.forEach((record) => void this.failed.add(idOf(record))),
      opened: (left) => {
        this.left = left
      },
      broken: () => {}
    }
    const clock = time.clock()
    const report = ({ kind }: { kind: string }): void => void this.events.push(kind)
    this.queue = new SpillQueue<Item>(seen(disk.attach(clock)), { clock, maxBytes: 2 ** 30, report }, host)
  }

  push(id: number, guarded: boolean): void {
    assert.ok(this.offer(id, guarded))
  }

  offer(id: number, guarded: boolean): boolean {
    if (guarded) this.guarded.add(id)
    const bytes = Buffer.alloc(8)
    bytes.writeUInt32LE(id)
    return this.queue.push(bytes, { id, guarded }, guarded)
  }
}

function idOf(bytes: Uint8Array): number {
  return Buffer.from(bytes).readUInt32LE(0)
}

describe('SpillQueue', () => {
  it('delivers in order without duplicates, and loses only in-memory items in a crash', async () => {
    const step = fc.oneof(
      { weight: 5, arbitrary: fc.record({ push: fc.integer({ min: 1, max: 20 }), guarded: fc.boolean() }) },
      { weight: 3, arbitrary: fc.record({ take: fc.integer({ min: 1, max: 30 }) }) },
      { weight: 2, arbitrary: fc.record({ wait: fc.integer({ min: 1, max: 10 }) }) },
      { weight: 1, arbitrary: fc.constant({ crash: true }) }
    )
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 60 }), fc.integer(), async (steps, seed) => {
        const time = new VirtualTime()
        const disk = new SimulatedDisk(seeded(seed))
        let life = new Life(disk, time)
        let next = 0
        const out: number[] = []
        /** Stored, undelivered items that must survive a crash. */
        const kept = new Set<number>()
        const settle = async (): Promise<void> => {
          await time.advance(20)
          for (const id of life.stored) if (!out.includes(id) && !guardedOnes.has(id)) kept.add(id)
        }
        const guardedOnes = new Set<number>()
        for (const one of steps) {
          if ('push' in one) {
            for (let i = 0; i < one.push; i++) {
              if (one.guarded) guardedOnes.add(next)
              life.push(next++, one.guarded)
            }
          } else if ('take' in one) {
            const taken = await time.run(life.queue.take(one.take, 2 ** 20), 10_000)
            for (const { bytes, item } of taken) {
              const id = idOf(bytes)
              if (item !== undefined) assert.equal(item.id, id)
              assert.ok(out.length === 0 || id > out.at(-1)!, `${id} after ${out.at(-1)}`)
              out.push(id)
              kept.delete(id)
            }
          } else if ('wait' in one) {
            await settle()
          } else {
            await settle()
            disk.crash()
            life = new Life(disk, time)
            await time.advance(50)
            assert.equal(life.left, [...kept].length)
          }
        }
        await settle()
        for (;;) {
          const taken = await time.run(life.queue.take(100, 2 ** 20), 10_000)
          if (taken.length === 0) break
          for (const { bytes } of taken) {
            const id = idOf(bytes)
            assert.ok(out.length === 0 || id > out.at(-1)!)
            out.push(id)
            kept.delete(id)
          }
        }
        assert.deepEqual([...kept], [])
        assert.equal(life.queue.length, 0)
      }),
      { numRuns: 60 }
    )
  })

  it('reports failed writes and recovers', async () => {
    const time = new VirtualTime()
    const disk = new SimulatedDisk(seeded(1))
    const life = new Life(disk, time)
    await time.advance(50)
    life.push(0, false)
    await time.advance(50)
    disk.conditions.syncFailure = 1
    life.push(1, false)
    life.push(2, true)
    await time.advance(50)
    assert.deepEqual([...life.failed], [1, 2])
    disk.conditions.syncFailure = 0
    life.push(3, true)
    await time.advance(50)
    const taken = await time.run(life.queue.take(10, 1_000), 10_000)
    assert.deepEqual(
      taken.map(({ bytes }) => idOf(bytes)),
      [0, 3]
    )
  })

  it('hands out each stored item once, in order, through faults of any length and a restart [slow]', async () => {
    for (let seed = 0; seed < 40; seed++) {
      const random = seeded(seed)
      const time = new VirtualTime()
      const disk = new SimulatedDisk(random)
      let unreadable = false
      const refuse = (code: string) => Promise.reject(Object.assign(new Error(code), { code }))
      const flaky = (disk: Disk): Disk => {
        const opened = async (name: string) => {
          if (unreadable) return refuse('EMFILE')
          const file = await disk.open(name)
          const { read } = file
          file.read = (at, length) => (unreadable ? refuse('EIO') : read(at, length))
          return file
        }
        return new Proxy(disk, { get: (_, key) => (key === 'open' ? opened : Reflect.get(disk, key)?.bind?.(disk)) })
      }
      const life = new Life(disk, time, flaky)
      const out: number[] = []
      let reading = true
      const read = async (): Promise<void> => {
        while (reading) {
          for (const { bytes } of await life.queue.take(3, 2 ** 20)) out.push(idOf(bytes))
          await new Promise<void>((resolve) => void time.clock().after(100, resolve))
        }
      }
      const reader = read()
      let next = 0
      for (let step = 0; step < 30; step++) {
        const share = (): number => (step < 29 && random() < 0.25 ? Math.min(1, 2 * random()) : 0)
        Object.assign(disk.conditions, { writeFailure: share(), syncFailure: share() })
        unreadable = share() > 0.5
        for (let i = 0; i < 10; i++) life.offer(next++, random() < 0.2)
        await time.advance(random() < 0.1 ? 35_000 : 200 * random())
      }
      await time.advance(10_000)
      assert.ok(life.offer(next, false), `seed ${seed}`)
      reading = false
      await time.run(reader, 10_000)
      await time.run(life.queue.close(), 10_000)
      const rest = await time.run(new Life(disk, time).queue.take(1_000, 2 ** 20), 10_000)
      out.push(...rest.map(({ bytes }) => idOf(bytes)))
      const expected = [...life.stored].filter((id) => !life.failed.has(id) && !life.guarded.has(id))
      assert.deepEqual(
        out.filter((id) => !life.guarded.has(id)),
        expected,
        `seed ${seed}`
      )
    }
  })

  it('closes at once while it waits for the disk, and keeps the batch for the next owner', async () => {
    const time = new VirtualTime()
    const disk = new SimulatedDisk(seeded(1))
    const life = new Life(disk, time)
    for (let id = 0; id < 10; id++) life.push(id, false)
    await time.advance(50)
    disk.conditions.readOnly = true
    const taking = life.queue.take(4, 2 ** 20)
    await time.advance(1_010)
    await time.run(life.queue.close(), 100)
    assert.deepEqual([await taking, life.failed.size, life.events], [[], 0, ['storage-write-failed']])
    disk.conditions.readOnly = false
    const next = new Life(disk, time)
    await time.advance(50)
    assert.equal(next.left, 10)
  })

  it('closes all files, even after a partial read', async () => {
    const time = new VirtualTime()
    const open = new Set<object>()
    const watched = (disk: Disk): Disk => {
      const opened = async (name: string) => {
        const file = await disk.open(name)
        open.add(file)
        const close = file.close.bind(file)
        file.close = () => {
          open.delete(file)
          return close()
        }
        return file
      }
      return new Proxy(disk, { get: (_, key) => (key === 'open' ? opened : Reflect.get(disk, key)?.bind?.(disk)) })
    }
    const life = new Life(new SimulatedDisk(seeded(1)), time, watched)
    for (let id = 0; id < 10; id++) life.push(id, false)
    assert.equal((await time.run(life.queue.take(3, 2 ** 20), 10_000)).length, 3)
    assert.ok(open.size > 0)
    await time.run(life.queue.close(), 10_000)
    assert.equal(open.size, 0)
  })

  it('leaves items read during close for the next owner', async () => {
    const time = new VirtualTime()
    const disk = new SimulatedDisk(seeded(1))
    const life = new Life(disk, time)
    for (let id = 0; id < 10; id++) life.push(id, id > 4)
    await time.advance(50)
    const taking = life.queue.take(7, 2 ** 20)
    const closing = life.queue.close()
    const taken = await time.run(taking, 10_000)
    await time.run(closing, 10_000)
    assert.deepEqual(
      taken.map(({ item }) => item?.id),
      [5, 6]
    )
    assert.equal(life.failed.size, 0)
    const next = new Life(disk, time)
    await time.advance(50)
    assert.equal(next.left, 5)
  })
})
