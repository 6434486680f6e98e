import assert from 'node:assert/strict'
import { readdirSync, statfsSync, statSync } from 'node:fs'
import { appendFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Agent, createNode, type MeshError } from '../../src/index.ts'
import { Reserve } from '../../src/storage/log/reserve.ts'
import { SpillQueue } from '../../src/storage/spill/spill-queue.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { createMesh } from '../../src/testing/index.ts'
import { VirtualTime } from '../../src/testing/time.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { smallDisk } from '../kit/small-disk.ts'
import { until } from '../kit/until.ts'

const ONCE = { durable: true, delivery: 'exactly-once' } as const
const CAPACITY = 2 ** 20

/** Sends numbered messages and keeps track of which were stored and handled. */
class Ledger {
  readonly stored: number[] = []
  readonly handled: number[] = []
  readonly receiver = { receive: ({ data }: { data: [number, Uint8Array] }) => void this.handled.push(data[0]) }
  readonly #size: number
  readonly #named: boolean
  #next = 0

  constructor(size: number, named = false) {
    this.#size = size
    this.#named = named
  }

  /** False if the disk is full. */
  async send(agent: Agent, options: { ttl?: number; delay?: number } = {}): Promise<boolean> {
    const n = this.#next++
    const id = this.#named ? { id: `order-${n}` } : {}
    try {
      await agent.send('billing', [n, new Uint8Array(this.#size)], { ...ONCE, ...id, ...options })
    } catch (error) {
      assert.equal((error as MeshError).details?.['reason'], 'ENOSPC')
      return false
    }
    this.stored.push(n)
    return true
  }

  async fill(agent: Agent, options: { ttl?: number; delay?: number } = {}): Promise<void> {
    while (await this.send(agent, options));
    assert.ok(this.stored.length > 20)
  }

  assertHandledOnce(): void {
    assert.equal(this.handled.length, this.stored.length)
    assert.deepEqual(new Set(this.handled), new Set(this.stored))
  }
}

describe('a full disk', () => {
  const cases = [
    { size: 10, named: true, restart: true, receiver: 1 },
    { size: 10, named: false, restart: false, receiver: 0 },
    { size: 2_000, named: false, restart: true, receiver: 0 },
    { size: 20_000, named: false, restart: false, receiver: 1 }
  ]
  for (const [seed, { size, named, restart, receiver }] of cases.entries()) {
    it(`drains while the producer goes on, then accepts messages again: ${JSON.stringify(cases[seed])}${size !== 2_000 ? ' [slow]' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 2, seed, disks: { capacity: CAPACITY } })
      const ledger = new Ledger(size, named)
      await ledger.fill(await mesh.nodes[0]!.agent('shop'))
      for (let i = 0; restart && i < 5; i++) {
        mesh.crash(0)
        await mesh.restart(0)
      }
      const shop = await mesh.nodes[0]!.agent('late')
      await mesh.nodes[receiver]!.agent('billing', ledger.receiver)
      for (let i = 0; i < 100; i++) await Promise.all([ledger.send(shop), mesh.advance(1)])
      await mesh.advance(60_000)
      ledger.assertHandledOnce()
      for (let i = 0; i < 150; i++) {
        assert.ok(await ledger.send(shop), `send ${i}`)
        await mesh.advance(50)
      }
      await mesh.advance(5_000)
      ledger.assertHandledOnce()
    })
  }

  it('turns an expired backlog into dead letters, and has room again when they are dropped', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: { capacity: CAPACITY } })
    const ledger = new Ledger(10_000)
    await ledger.fill(await mesh.nodes[0]!.agent('shop'), { ttl: 10_000 })
    await mesh.advance(20_000)
    mesh.crash(0)
    await mesh.restart(0)
    const node = mesh.nodes[0]!
    for await (const { id, data } of node.deadLetters.list()) {
      ledger.handled.push((data as [number])[0])
      await node.deadLetters.drop(id)
    }
    ledger.assertHandledOnce()
    await ledger.fill(await node.agent('shop'))
    assert.ok(ledger.stored.length > 1.8 * ledger.handled.length)
  })

  for (const { size, named, restart, receiver } of cases) {
    it(`sends a scheduled backlog: ${JSON.stringify({ size, named, restart })}${size < 100 ? ' [slow]' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: { capacity: CAPACITY / (size < 100 ? 2 : 1) } })
      const ledger = new Ledger(size, named)
      await ledger.fill(await mesh.nodes[0]!.agent('shop'), { delay: 20_000 })
      if (restart) {
        await mesh.advance(25_000)
        mesh.crash(0)
        await mesh.restart(0)
      }
      await mesh.nodes[receiver]!.agent('billing', ledger.receiver)
      await mesh.advance(40_000)
      ledger.assertHandledOnce()
      await ledger.fill(await (await mesh.restart(0)).agent('shop'), { delay: 600_000 })
      assert.ok(ledger.stored.length > 1.5 * ledger.handled.length)
    })
  }

  for (const when of [{}, { delay: 5_000 }]) {
    it(`replays expired dead letters once, across restarts: ${JSON.stringify(when)}`, async () => {
      await using mesh = await createMesh({ nodes: 1, disks: { capacity: CAPACITY } })
      const ledger = new Ledger(10_000)
      await ledger.fill(await mesh.nodes[0]!.agent('shop'), { ttl: 10_000, ...when })
      await mesh.advance(30_000)
      const { deadLetters } = await mesh.restart(0)
      for await (const { id } of deadLetters.list()) await deadLetters.replay(id)
      for (let i = 0; i < 2; i++) {
        await (await mesh.restart(0)).agent('billing', ledger.receiver)
        await mesh.advance(10_000)
        ledger.assertHandledOnce()
        for await (const { id } of mesh.nodes[0]!.deadLetters.list()) assert.fail(`${id} is a dead letter`)
      }
    })
  }

  it('keeps scheduled sends that expired while the node was down as dead letters', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: { capacity: CAPACITY } })
    const ledger = new Ledger(10_000)
    await ledger.fill(await mesh.nodes[0]!.agent('shop'), { ttl: 1_000, delay: 5_000 })
    mesh.crash(0)
    for (let i = 0; i < 2; i++) {
      await mesh.advance(10_000)
      await mesh.restart(0)
    }
    for await (const { data } of mesh.nodes[0]!.deadLetters.list()) ledger.handled.push((data as [number])[0])
    ledger.assertHandledOnce()
  })

  it('lets a spill queue drain while pushes fail, and frees its space', async () => {
    const time = new VirtualTime()
    const simulated = new SimulatedDisk(() => 0.5, { capacity: CAPACITY })
    const disk = simulated.attach(time.clock())
    const reserve = new Reserve(disk)
    await reserve.open()
    let stored = 0
    let taken = 0
    const host = { stored: () => stored++, failed() {}, opened() {}, lost: () => assert.fail(), broken: assert.ifError }
    const components = { clock: time.clock(), maxBytes: 2 * CAPACITY, report() {}, reserve }
    const queue = new SpillQueue<number>(disk.folder('spill'), components, host)
    while (!reserve.low) {
      queue.push(new Uint8Array(10_000), 0, false)
      await time.advance(10)
    }
    simulated.conditions.capacity = [...simulated.files().values()].reduce((sum, size) => sum + size)
    while (queue.length > 0) {
      if (taken < 50) queue.push(new Uint8Array(10_000), 0, false)
      taken += (await time.run(queue.take(4, CAPACITY), 1_000)).length
    }
    assert.ok(stored > 80)
    assert.deepEqual([taken, reserve.low], [stored, false])
  })

  needs('mount', 'umount').it(
    'drains on a real file system after a restart, though another program took the last byte [slow]',
    async function () {
      await using disk = await smallDisk(2 * CAPACITY)
      if (disk === undefined) return this.skip()
      const ledger = new Ledger(5_000)
      {
        await using node = await createNode({ dataDir: disk.path })
        await ledger.fill(await node.agent('shop'))
      }
      await assert.rejects(appendFile(join(disk.path, 'other'), Buffer.alloc(CAPACITY)), { code: 'ENOSPC' })
      await using node = await createNode({ dataDir: disk.path })
      await node.agent('billing', ledger.receiver)
      await until('the backlog', () => ledger.handled.length >= ledger.stored.length)
      ledger.assertHandledOnce()
      await until('free space', () => statfsSync(disk.path).bfree > statfsSync(disk.path).blocks / 2)
      assert.ok(await ledger.send(await node.agent('shop')))
    }
  )
})

describe('a draining backlog [slow]', () => {
  for (const size of [0, 5_000]) {
    it(`of ${size}-byte messages stays under 1.3 times its size on disk`, async () => {
      await using folder = await temporaryFolder()
      const store = join(folder.path, 'store')
      const used = (): number => readdirSync(store).reduce((sum, name) => sum + statSync(join(store, name)).size, 0)
      const ledger = new Ledger(size)
      {
        await using node = await createNode({ dataDir: folder.path })
        const shop = await node.agent('shop')
        await Promise.all(Array.from({ length: 1_000 }, () => ledger.send(shop)))
      }
      const before = used()
      {
        await using node = await createNode({ dataDir: folder.path })
        await node.agent('billing', ledger.receiver)
        await until('the backlog', () => ledger.handled.length === 1_000)
      }
      // Nothing is compacted at this size, so the end is the peak.
      assert.ok(used() > before && used() < 1.3 * before, `${before} bytes became ${used()}`)
    })
  }
})
