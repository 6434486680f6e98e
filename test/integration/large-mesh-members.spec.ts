import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import type { Mesh } from '../../src/testing/index.ts'
import { CHANGES, createCrowd, type StandIn, TOPIC } from '../kit/simulated-members.ts'
import { trafficCounter } from '../kit/traffic-counter.ts'

const NODES = 4
/** Leaves room in the views for the whole nodes and the churn. */
const MEMBERS = resolveConfig({}).limits.members - 50
const ROUNDS = 20
/** Longer than the minute for which views keep dead members. */
const SETTLING_MS = 90_000

/** Gives a node an agent of its name, and returns the data that its subscription receives. */
async function serve(node: Node) {
  const agent = await node.agent(node.name, { handle: { who: () => node.name } })
  const subscription = agent.subscribe(TOPIC, { delivery: 'at-most-once' })
  const received: unknown[] = []
  void (async () => {
    for await (const { data } of subscription) received.push(data)
  })().catch(() => {})
  await subscription.ready
  const map = node.gossip.map('rounds')
  await map.ready
  return { agent, received, map }
}

function assertViews(mesh: Mesh, { live }: StandIn): void {
  const whole = mesh.nodes.map(({ name }) => name)
  const agents = live.map(({ agent, instance, name }) => `${agent}/${instance} on ${name}`).sort()
  for (const node of mesh.nodes) {
    const names = [node, ...node.peers()].map(({ name }) => name)
    assert.deepEqual(names.sort(), [...whole, ...live.map(({ name }) => name)].sort())
    const { real = [], simulated = [] } = Object.groupBy(node.agents(), ({ host }) =>
      whole.includes(host) ? 'real' : 'simulated'
    )
    assert.deepEqual(real.map(({ name }) => name).sort(), whole)
    assert.deepEqual(simulated.map(({ name, instance, host }) => `${name}/${instance} on ${host}`).sort(), agents)
  }
}

function assertAtMost(what: string, figure: number, limit: number): void {
  assert.ok(figure <= limit, `${figure.toFixed(0)} ${what}`)
}

describe('a few whole nodes beside thousands of simulated members', () => {
  it('stay right, and send in proportion to the changes [slow]', async () => {
    await using crowd = await createCrowd({ nodes: NODES, identities: MEMBERS + ROUNDS * CHANGES.length, seed: 1 })
    const { mesh, standIn } = crowd
    const count = trafficCounter(mesh)
    const served = await Promise.all(mesh.nodes.map(serve))

    for (let i = 0; i < MEMBERS; i++) await standIn.apply('join')
    assertAtMost('bytes per node and joining member', (await count(30_000)).bytes / NODES / MEMBERS, 3_000)
    assertViews(mesh, standIn)

    let churnBytes = 0
    for (let round = 0; round < ROUNDS; round++) {
      for (const change of CHANGES) {
        await standIn.apply(change)
        churnBytes += (await count(200)).bytes
      }
      const { agent, map } = served[round % NODES]!
      const callee = mesh.nodes[(round + 1) % NODES]!.name
      assert.equal((await agent.request(callee, null, { type: 'who' })).data, callee)
      await agent.publish(TOPIC, round)
      map.set(String(round), round)
    }
    assertAtMost('bytes per node and change', churnBytes / NODES / ROUNDS / CHANGES.length, 2_500)
    await mesh.advance(15_000)
    assertViews(mesh, standIn)
    const rounds = Array.from({ length: ROUNDS }, (_, round) => round)
    for (const { received, map } of served) {
      assert.deepEqual(received, rounds)
      assert.deepEqual(
        rounds.map((round) => map.get(String(round))),
        rounds
      )
    }

    const killed = Math.floor(MEMBERS / 10)
    for (let i = 0; i < killed; i++) await standIn.apply('kill')
    assertAtMost('bytes per node and death', (await count(15_000)).bytes / NODES / killed, 1_500)
    assertViews(mesh, standIn)

    // A new process gets the whole view and the map from the others.
    const { agent, map } = await serve(await mesh.restart(NODES - 1))
    assert.equal((await agent.request('node-0', null, { type: 'who' })).data, 'node-0')
    assert.equal(map.size, ROUNDS)
    await mesh.advance(SETTLING_MS)
    assertViews(mesh, standIn)
    assertAtMost('idle bytes per node and second', (await count(60_000)).bytes / NODES / 60, 300)
  })
})
