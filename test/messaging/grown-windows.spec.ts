import assert from 'node:assert/strict'
import type { Agent, NodeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const ROUND_TRIP = 100
/** The smallest link window, so that few messages make it grow. */
const SMALL = { creditMessages: 1_024, adaptiveCredit: true }

/** Nodes that are a round trip of 100 ms apart. Times are simulated. */
function distant(...nodes: NodeOptions[]): Promise<Mesh> {
  return createMesh({ nodes, latency: [50, 50], fragmentation: 0 })
}

/** Makes `count` calls, `concurrency` at a time, and returns how many round trips they took. */
async function flood(mesh: Mesh, count: number, concurrency: number, call: () => Promise<unknown>): Promise<number> {
  const from = mesh.now
  let left = count
  const caller = async (): Promise<void> => {
    while (left-- > 0) await call()
  }
  await mesh.run(Promise.all(Array.from({ length: concurrency }, caller)))
  return (mesh.now - from) / ROUND_TRIP
}

async function settledAgent(mesh: Mesh, node: number, name: string): Promise<Agent> {
  const agent = await mesh.run(mesh.nodes[node]!.agent(name))
  await mesh.sleep(4_000)
  return agent
}

describe('a long link under load', () => {
  it('keeps causal order for all that its grown window admits [slow]', async () => {
    await using mesh = await distant({}, { limits: { ...SMALL, causalWaiting: 2_200 } }, {})
    const [receiver, gaps] = [mesh.nodes[1]!, [] as unknown[]]
    const watch = async (): Promise<void> => {
      for await (const event of receiver.events()) if (event.kind === 'causal-gap') gaps.push(event)
    }
    void watch()
    for (const name of ['worker', 'witness']) await mesh.run(receiver.agent(name, { receive: () => {} }))
    const sender = await mesh.run(mesh.nodes[0]!.agent('sender', { receive: () => {} }))
    const cause = await settledAgent(mesh, 2, 'cause')
    for (const target of ['witness', 'sender']) await mesh.run(cause.send(target, 0))
    await flood(mesh, 8_000, 8_000, () => sender.send('worker', 0))
    // The sender's next messages depend on one that cannot arrive for a while.
    mesh.block(2, 1)
    const delayed = cause.send('witness', 0)
    await mesh.run(cause.send('sender', 0))
    const sent = Array.from({ length: 4_000 }, () => sender.send('worker', 0))
    await mesh.sleep(10 * ROUND_TRIP)
    mesh.heal()
    await mesh.run(Promise.all([delayed, ...sent]))
    assert.deepEqual(gaps, [])
  })

  it("does not overflow a handler's request queue [slow]", async () => {
    await using mesh = await distant({}, {})
    await mesh.run(mesh.nodes[1]!.agent('worker', { handle: { work: () => mesh.sleep(10) } }))
    const caller = await settledAgent(mesh, 0, 'caller')
    await assert.doesNotReject(flood(mesh, 12_000, 6_000, () => caller.request('worker', 0, { type: 'work' })))
  })

  it('leaves few messages behind a stalled worker of a pool [slow]', async () => {
    await using mesh = await distant({}, {}, {})
    const runs = { stalling: 0, steady: 0 }
    const stall = (): Promise<void> | undefined => (++runs.stalling === 3_500 ? mesh.sleep(10_000) : undefined)
    await mesh.run(mesh.nodes[1]!.agent('worker', { receive: stall }))
    await mesh.run(mesh.nodes[2]!.agent('worker', { receive: () => void runs.steady++ }))
    const sender = await settledAgent(mesh, 0, 'sender')
    for (let i = 0; i < 20_000; i++) sender.send('worker', 0).catch(() => {})
    await mesh.sleep(5_000)
    const left = 20_000 - runs.stalling - runs.steady
    assert.ok(runs.stalling === 3_500 && left < 1_500, `${left} are left after ${runs.stalling}`)
    for (const i of mesh.nodes.keys()) mesh.crash(i)
  })

  it('returns its budget once it has become quiet [slow]', async () => {
    await using mesh = await distant({ limits: { ...SMALL, windowBudgetBytes: '2MiB' } }, {}, {})
    let received = 0
    await mesh.run(mesh.nodes[0]!.agent('worker', { receive: () => void received++ }))
    const senders = [await settledAgent(mesh, 1, 'first'), await settledAgent(mesh, 2, 'second')]
    const trips: number[] = []
    for (const sender of senders) {
      await mesh.run(sender.send('worker', 0))
      trips.push(await flood(mesh, 16_000, 4_000, () => sender.send('worker', 0)))
      for (let i = 0; i < 15; i++) await mesh.run(Promise.all([sender.send('worker', 0), mesh.sleep(900)]))
    }
    assert.ok(trips[1]! <= trips[0]!, `${trips} round trips`)
    assert.equal(received, 2 * 16_016)
  })
})
