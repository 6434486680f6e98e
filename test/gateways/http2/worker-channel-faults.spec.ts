import assert from 'node:assert/strict'
import { MAX_ITEM_BYTES } from '../../../protocols/http2/channel.ts'
import { PROTOCOL_LEVEL } from '../../../protocols/level.ts'
import type { GatewayItem } from '../../../scripts/simulate/scenarios/http-workers/connection.ts'
import { LATENCY_MS, workerMesh, workerMeshOn } from './worker-mesh.ts'

type Kit = Awaited<ReturnType<typeof workerMesh>>

const LEASE_MS = 30_000
const LARGE = 'x'.repeat(MAX_ITEM_BYTES)
const PULL = { op: 'pull', until: 1 }
const PATIENT = { timeout: 50_000 }

/** The test plays the worker. Its channel sends pings until the connection fails. */
function connect(kit: Kit, gateway: string, hello: object, ...first: object[]) {
  const balancer = kit.balancerOf(gateway)
  const connection = balancer.connect('worker', () => 1)!
  const items: GatewayItem[] = []
  const state = { isClosed: false }
  const send = (...all: object[]) => connection.send(all)
  connection.onItems = (more) => items.push(...more)
  connection.onClose = () => (state.isClosed = true)
  send({ op: 'level', level: PROTOCOL_LEVEL, release: '1.0' })
  send({ op: 'hello', worker: 'one', concurrency: 1, lease: LEASE_MS, operations: [{ type: '*' }], ...hello }, ...first)
  void (async () => {
    for (; !state.isClosed; await balancer.sleep(100)) send()
  })()
  async function next(kind: string, within = 2_000) {
    for (let waited = 0; !items.some((item) => item.kind === kind); waited += 5) {
      assert.ok(waited < within, `No "${kind}" among ${JSON.stringify(items)}`)
      await kit.world.time.advance(5)
    }
    return items.splice(
      items.findIndex((item) => item.kind === kind),
      1
    )[0]!
  }
  async function begin(job: number) {
    send({ op: 'commands', job, request: { first: 0, commands: [] } })
    return (await next('answer')).cursor
  }
  async function run(job: number, data: unknown) {
    const cursor = await begin(job)
    send({ op: 'commands', job, request: { cursor, first: 0, commands: [{ op: 'return', frame: '0', data }] } })
    await next('end')
  }
  return { connection, state, send, next, begin, run }
}

async function serve(kit: Kit, gateway: string, hello = {}) {
  const worker = connect(kit, gateway, hello, PULL)
  await worker.next('ready')
  await kit.world.time.advance(10 * LATENCY_MS)
  return worker
}

describe("a worker's channel, under faults", () => {
  it('does not keep the lease of an attempt that is given up while it is being attached', async () => {
    await using kit = await workerMesh('a', 'b')
    const former = await serve(kit, 'a', { lease: 3_000 })
    await kit.submit()
    const { pulled } = await former.next('job')
    await former.begin(1)
    former.connection.cut()
    const worker = connect(kit, 'b', {}, { op: 'attach', job: -1, id: pulled!.id }, { op: 'detach', job: -1 }, PULL)
    await worker.next('job', 10_000)
  })

  it('detaches an attempt that another connection has attached', async () => {
    await using kit = await workerMesh('a')
    const worker = await serve(kit, 'a')
    await kit.submit()
    const { pulled } = await worker.next('job')
    await worker.begin(1)
    connect(kit, 'a', { worker: 'two' }, { op: 'attach', job: -1, id: pulled!.id })
    assert.equal((await worker.next('detached')).job, 1)
  })

  for (const [size, data, how, lease] of [
    ['small', 1, 'stall', LEASE_MS],
    ['small', 1, 'stall', 1_000],
    ['large', LARGE, 'stall', LEASE_MS],
    ['large', LARGE, 'cut', LEASE_MS],
    ['large', LARGE, 'leave', LEASE_MS]
  ] as const) {
    it(`returns a ${size} request that has not begun after a ${how}, with a lease of ${lease} ms`, async () => {
      await using kit = await workerMesh('a')
      const first = await serve(kit, 'a', { lease })
      const reply = kit.front.request('worker', data, PATIENT)
      await first.next('job')
      const second = await serve(kit, 'a', { worker: 'two' })
      if (how === 'leave') first.send({ op: 'leave' })
      else first.connection[how]()
      const { id } = await second.next('job', 6_000)
      if (id !== undefined) second.send({ op: 'attach', job: -1, id })
      if (id !== undefined) await second.next('attached')
      await second.run(id === undefined ? 1 : -1, 2)
      assert.equal((await kit.run(reply)).data, 2)
    })
  }

  // After one of these times, the leader sends a returned job again before the gateway has its verdict.
  it('gets its next job at once, however long it was busy when one arrived', async () => {
    await using kit = await workerMeshOn({ syncLatency: [100, 100] }, 'a')
    const worker = await serve(kit, 'a')
    // With a second instance, the leader keeps the jobs until a slot is offered.
    await connect(kit, 'a', { worker: 'two' }).next('ready')
    worker.send({ op: 'pull', until: 0 })
    for (let job = 1, busyMs = 300; busyMs < 700; job++, busyMs += 20) {
      await kit.run(kit.front.send('worker', null, { durable: 'replicated' }))
      await kit.world.time.advance(1_000)
      worker.send({ op: 'pull', until: job })
      await kit.world.time.advance(2 * LATENCY_MS + 10)
      worker.send({ op: 'pull', until: job - 1 })
      await kit.world.time.advance(busyMs)
      worker.send({ op: 'pull', until: job })
      await worker.next('job', 800)
      await worker.run(job, 1)
    }
  })

  it('keeps a large job whose download has begun when the connection is cut', async () => {
    await using kit = await workerMesh('a')
    const worker = await serve(kit, 'a')
    kit.front.request('worker', LARGE, PATIENT).catch(() => {})
    const { id } = await worker.next('job')
    const fetch = async () => (await kit.run(kit.balancerOf('a').post(`/jobs/${id}/fetch`, undefined, 0))).status
    assert.equal(await fetch(), 200)
    worker.connection.cut()
    await kit.world.time.advance(500)
    assert.equal(await fetch(), 200)
  })

  it("does not keep the lease of a message that a lost connection has taken, for the worker's other attempts", async () => {
    await using kit = await workerMesh('a')
    const worker = await serve(kit, 'a', { lease: 3_000 })
    kit.front.request('worker', 1, PATIENT).catch(() => {})
    const known = (await worker.next('job')).pulled!
    await worker.begin(1)
    worker.send({ op: 'pull', until: 2 })
    await kit.run(kit.front.send('worker', 2, { delivery: 'at-most-once' }))
    const lost = (await worker.next('job')).pulled!
    worker.connection.cut()
    const extend = async ({ id }: { id: string }, wait: number) =>
      (await kit.run(kit.balancerOf('a').post(`/jobs/${id}/extend`, undefined, wait))).status
    for (let seconds = 0; seconds < 5; seconds++) assert.equal(await extend(known, 1), 204)
    assert.equal(await extend(lost, 0), 410)
  })

  it('withdraws the instance of a worker that connects again only to leave', async () => {
    await using kit = await workerMesh('a')
    ;(await serve(kit, 'a')).connection.stall()
    await connect(kit, 'a', {}, { op: 'leave' }).next('left')
    await kit.world.time.advance(100)
    assert.equal(kit.instancesAt('a'), 0)
  })

  // In one of these round trips, the job has taken the slot and the voters are recording its key.
  for (const trips of [1, 2, 3, 4]) {
    it(`gives a job to another worker if its pull is taken back after ${trips} round trips`, async () => {
      await using kit = await workerMesh('a', 'b')
      const busy = await serve(kit, 'a')
      await kit.submit()
      await kit.world.time.advance(2 * trips * LATENCY_MS - 10)
      busy.send({ op: 'pull', until: 0 })
      await connect(kit, 'b', { worker: 'two' }, PULL).next('job', 10_000)
    })
  }

  it('closes while the leader is out of reach, so that its job moves before the lease ends', async () => {
    await using kit = await workerMesh('a', 'b')
    const stranded = await serve(kit, 'a')
    await kit.submit()
    const { pulled } = await stranded.next('job')
    await stranded.begin(1)
    await kit.world.time.advance(10_000)
    assert.equal(stranded.state.isClosed, false)
    kit.world.cut('a', 'voter')
    await kit.world.time.advance(LEASE_MS / 3)
    assert.equal(stranded.state.isClosed, true)
    const worker = connect(kit, 'b', {}, { op: 'attach', job: -1, id: pulled!.id })
    await worker.next('attached', 10_000)
    await worker.run(-1, 2)
    assert.equal(await kit.run(kit.jobs.result('worker', 'job')), 2)
  })
})
