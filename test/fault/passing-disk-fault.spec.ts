import assert from 'node:assert/strict'
import type { Agent, Message } from '../../src/index.ts'
import type { DiskConditions } from '../../src/testing/disk.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const FAULT_MS = 2_000
const HEALTHY = { capacity: Number.POSITIVE_INFINITY, readOnly: false, writeFailure: 0, syncFailure: 0 }
const FAULTS: readonly Partial<DiskConditions>[] = [
  { capacity: 0 },
  { readOnly: true },
  { writeFailure: 1 },
  { syncFailure: 1 },
  { writeFailure: 0.2, syncFailure: 0.2 }
]
const ROUNDS = Number(process.env['DISK_FAULT_ROUNDS'] ?? 1)
const SPILLING = { overflow: 'spill-to-disk', maxQueue: { messages: 4 } } as const
const ONCE = { durable: true, delivery: 'exactly-once' } as const

/** Makes node 0's disk fail from now on, and resolves when it works again. */
type Fail = (ms?: number) => Promise<void>

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)
const ignore = (): void => {}

/** Runs a scenario with each fault. Node 0 must then start again, without taking its folder for a copy. */
function scenario(title: string, run: (mesh: Mesh, fail: Fail) => Promise<void>, nodes = 1): void {
  it(title, async () => {
    for (let seed = 0; seed < ROUNDS * FAULTS.length; seed++) {
      const fault = FAULTS[seed % FAULTS.length]
      await using mesh = await createMesh({ nodes, seed, disks: true })
      const fail: Fail = async (ms = FAULT_MS) => {
        Object.assign(mesh.disk(0), fault)
        await mesh.sleep(ms)
        Object.assign(mesh.disk(0), HEALTHY)
      }
      try {
        await run(mesh, fail)
        await mesh.restart(0)
        const files = [...mesh.snapshot(0).keys()]
        assert.deepEqual(
          files.filter((path) => /restored|corrupt/.test(path)),
          []
        )
      } catch (cause) {
        throw new Error(`Seed ${seed} with ${JSON.stringify(fault)}: ${(cause as Error).stack}`, { cause })
      }
    }
  })
}

/** An agent that takes 50 ms for each message and spills the rest. */
async function slowWorker(mesh: Mesh, handled: unknown[]): Promise<Agent> {
  const receive = async ({ data }: Message): Promise<void> => {
    handled.push(data)
    await mesh.sleep(50)
  }
  return mesh.nodes[0]!.agent('worker', { receive: [receive, { concurrency: 1 }], ...SPILLING })
}

async function post(agent: Agent, numbers: readonly number[]): Promise<void> {
  for (const n of numbers) await agent.send('worker', n, { delivery: 'at-most-once' })
}

function collect(messages: AsyncIterable<Message>, seen: unknown[], pause?: () => Promise<void>): void {
  const read = async (): Promise<void> => {
    for await (const { data } of messages) {
      seen.push(data)
      await pause?.()
    }
  }
  read().catch(ignore)
}

describe('after a disk fault of two seconds [slow]', function () {
  this.timeout(120_000 * ROUNDS)

  scenario('a mailbox that was opened during the fault spills', async (mesh, fail) => {
    const handled: unknown[] = []
    const fault = fail()
    const worker = await slowWorker(mesh, handled)
    await mesh.advance(500)
    await post(worker, [0])
    await mesh.advance(1_000)
    assert.deepEqual(handled, [0])
    await mesh.run(fault)
    await mesh.advance(5_000)
    await post(worker, range(1, 40))
    await mesh.advance(5_000)
    assert.deepEqual(handled, range(0, 40))
    assert.ok(mesh.nodes[0]!.counters().spilled > 30)
  })

  for (const ms of [FAULT_MS, 40_000]) {
    scenario(`a mailbox that was draining handles each message once (${ms} ms)`, async (mesh, fail) => {
      const handled: unknown[] = []
      const worker = await slowWorker(mesh, handled)
      await post(worker, range(0, 40))
      await mesh.advance(500)
      await mesh.run(fail(ms))
      await mesh.advance(15_000)
      await post(worker, range(40, 60))
      await mesh.advance(2_000)
      await mesh.restart(0)
      await slowWorker(mesh, handled)
      await mesh.advance(1_000)
      assert.deepEqual(handled, range(0, 60))
    })
  }

  scenario('a mailbox gets the messages that an earlier run spilled', async (mesh, fail) => {
    await post(await slowWorker(mesh, []), range(0, 40))
    await mesh.advance(40)
    await mesh.restart(0)
    const handled: number[] = []
    const fault = fail()
    await slowWorker(mesh, handled)
    await mesh.run(fault)
    await mesh.advance(10_000)
    assert.ok(handled.length > 30)
    assert.deepEqual(handled, range(handled[0]!, 40))
  })

  scenario('a spilling subscription drains in order', async (mesh, fail) => {
    const agent = await mesh.nodes[0]!.agent('audit')
    const orders = agent.subscribe('orders', SPILLING)
    await orders.ready
    for (const n of range(0, 40)) await agent.publish('orders', n)
    await mesh.advance(100)
    const seen: unknown[] = []
    const fault = fail()
    collect(orders, seen)
    await mesh.run(fault)
    await mesh.advance(1_000)
    for (const n of range(40, 60)) await agent.publish('orders', n)
    await mesh.advance(1_000)
    assert.deepEqual(seen, range(0, 60))
  })

  for (const ordering of [undefined, 'total'] as const) {
    scenario(
      `a durable subscription starts and saves its cursor (ordering: ${ordering})`,
      async (mesh, fail) => {
        const voters = [mesh.nodes[1]!.peerId]
        const join = (i: number) => mesh.nodes[i]!.consensus('order', { voters })
        const [group] = ordering === undefined ? [] : [await join(1), await join(0)]
        const options = { durable: true, name: 'audit' }
        const shop = await mesh.nodes[1]!.agent('shop')
        const publish = (n: number) =>
          shop.publish('orders', n, group ? { ordering: 'total', group } : { durable: true })
        const audit = await mesh.nodes[0]!.agent('audit')
        let fault = fail()
        const early = audit.subscribe('orders', options)
        const started = await early.ready.then(() => true, ignore)
        if (started) await early.close().catch(ignore)
        await mesh.run(fault)
        const seen: unknown[] = []
        const orders = audit.subscribe('orders', options)
        await orders.ready
        collect(orders, seen)
        fault = fail()
        for (const n of range(0, 5)) await publish(n)
        await mesh.run(fault)
        await mesh.advance(3_000)
        await mesh.restart(0)
        if (ordering !== undefined) await join(0)
        collect((await mesh.nodes[0]!.agent('audit')).subscribe('orders', options), seen)
        await publish(5)
        await mesh.advance(5_000)
        assert.deepEqual(seen, range(0, 6))
      },
      2
    )
  }

  scenario('the publication log holds every confirmed publication', async (mesh, fail) => {
    const shop = await mesh.nodes[0]!.agent('shop')
    const live: unknown[] = []
    collect(shop.subscribe('orders', { from: 'start' }), live)
    const confirmed: number[] = []
    void mesh.sleep(250).then(() => fail())
    for (const n of range(0, 30)) {
      await shop.publish('orders', n, { durable: true }).then(() => confirmed.push(n), ignore)
      await mesh.advance(100)
    }
    assert.equal(confirmed.at(-1), 29)
    await mesh.restart(0)
    const stored: unknown[] = []
    collect((await mesh.nodes[0]!.agent('audit')).subscribe('orders', { from: 'start' }), stored)
    await mesh.advance(1_000)
    // The publication whose write failed first is unconfirmed, but the log has accepted it and writes it later.
    const unconfirmed = range(0, 30).filter((n) => !confirmed.includes(n))
    const accepted = range(0, 30).filter((n) => confirmed.includes(n) || n === unconfirmed[0])
    assert.deepEqual([live, stored], [accepted, accepted])
  })

  scenario(
    'keys and revocations from that time survive a restart',
    async (mesh, fail) => {
      const [here, there] = mesh.nodes
      await here!.agent('planner')
      await there!.agent('other')
      const [own, foreign] = [here!.keys.rotate('planner'), there!.keys.rotate('other')]
      await mesh.advance(100)
      const fault = fail()
      await here!.keys.revoke(own.id).catch(ignore)
      await there!.keys.revoke(foreign.id)
      const { id } = here!.keys.rotate('planner')
      await mesh.run(fault)
      await mesh.advance(1_000)
      const revoked = (i: number): unknown[] =>
        mesh.nodes[i]!.keys.revoked()
          .map(({ key }) => key)
          .sort()
      const expected = [own.id, foreign.id].sort()
      assert.deepEqual(revoked(1), expected)
      mesh.crash(1)
      const { keys } = await mesh.restart(0)
      assert.deepEqual(revoked(0), expected)
      assert.ok(keys.list().some((key) => key.id === id))
    },
    2
  )

  scenario(
    'a durable gossip map stores the changes that it received',
    async (mesh, fail) => {
      const open = (i: number) => mesh.nodes[i]!.gossip.map('flags', { durable: true })
      const [here, there] = [open(0), open(1)]
      await Promise.all([here.ready, there.ready])
      const shop = await mesh.nodes[0]!.agent('shop')
      const fault = fail()
      there.set('dark', true)
      await mesh.advance(1_000)
      assert.equal(here.get('dark'), true)
      // This write takes the map's deferred one with it.
      await shop.send('nobody', 0, ONCE).catch(ignore)
      await mesh.run(fault)
      await mesh.advance(2_000)
      mesh.crash(1)
      await mesh.restart(0)
      const again = open(0)
      await again.ready
      assert.equal(again.get('dark'), true)
    },
    2
  )

  for (const receiver of [0, 1]) {
    scenario(
      `sends, schedules, state and dead letters count once (receiver: ${receiver})`,
      async (mesh, fail) => {
        const billing = await mesh.nodes[receiver]!.agent('billing')
        billing.receive(
          async ({ data }, ctx) => {
            if (data % 5 === 4) return ctx.term('refused')
            await ctx.commit([{ type: 'put', key: `${data}`, value: ((await ctx.state.get(`${data}`)) ?? 0) + 1 }])
          },
          { delivery: 'exactly-once' }
        )
        const senders = await Promise.all(mesh.nodes.map((node) => node.agent('shop')))
        const accepted: number[] = []
        void mesh.sleep(503).then(() => fail())
        for (const n of range(0, 60)) {
          const options = { ...ONCE, ...(n % 3 === 0 && { delay: 700 }), ...(n % 4 < 2 && { id: `order-${n}` }) }
          senders[n % 2]!.send('billing', n, options).then(() => accepted.push(n), ignore)
          await mesh.advance(50)
        }
        await mesh.advance(20_000)
        assert.ok(accepted.includes(58))
        const counts = new Map<number, unknown>()
        for await (const [key, count] of billing.state.entries()) counts.set(Number(key), count)
        for (const node of mesh.nodes) {
          for await (const { data } of node.deadLetters.list()) {
            assert.ok((data as number) % 5 === 4 && !counts.has(data as number), `dead letter ${data}`)
            counts.set(data as number, 1)
          }
        }
        assert.deepEqual(counts, new Map(accepted.map((n) => [n, 1])))
      },
      2
    )
  }

  scenario('a message that was cancelled during the fault is not sent after a restart', async (mesh, fail) => {
    const shop = await mesh.nodes[0]!.agent('shop')
    await shop.send('worker', 'cancelled', { ...ONCE, id: 'order-1' })
    await shop.send('worker', 'kept', ONCE)
    const fault = fail()
    await shop.cancel('order-1').catch(ignore)
    await mesh.run(fault)
    await mesh.advance(2_000)
    await mesh.restart(0)
    const handled: unknown[] = []
    await slowWorker(mesh, handled)
    await mesh.advance(5_000)
    assert.deepEqual(handled, ['kept'])
  })

  scenario('a scheduled message to all instances is no longer stored once it was sent', async (mesh, fail) => {
    const shop = await mesh.nodes[0]!.agent('shop')
    const handled: unknown[] = []
    await slowWorker(mesh, handled)
    await mesh.advance(1_000)
    mesh.disk(0).syncLatency = [50, 50]
    // The copy is stored 50 ms after the due time, and the schedule's record is deleted in the next 50 ms.
    void mesh.sleep(575).then(() => fail())
    await shop.send('worker', 0, { ...ONCE, to: 'all', id: 'report', delay: 500 })
    await mesh.advance(5_000)
    assert.deepEqual(handled, [0])
    await mesh.restart(0)
    assert.equal(await (await mesh.nodes[0]!.agent('shop')).cancel('report'), false)
  })

  scenario('a consensus group that was opened during the fault works', async (mesh, fail) => {
    const open = () => mesh.nodes[0]!.consensus('config', { voters: [mesh.nodes[0]!.peerId] })
    for (const n of [1, 2]) {
      const fault = fail()
      await open().catch(ignore)
      await mesh.run(fault)
      const group = await open()
      assert.equal(await group.read('n'), n === 1 ? undefined : 1)
      await group.propose('n', n)
      await mesh.restart(0)
    }
  })
})
