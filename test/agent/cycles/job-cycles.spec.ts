import assert from 'node:assert/strict'
import { z } from 'zod'
import { type Agent, defineAgent, type NodeEvent, type SendOptions } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { REPLICATED } from '../../jobs/kit.ts'
import { numbers } from '../../kit/numbers.ts'
import { eventsOf, withMesh } from '../fixtures.ts'

type Cycle = Extract<NodeEvent, { kind: 'send-cycle' }>

interface Stage {
  readonly mesh: Mesh
  /** Sends a child job from the node `i`, and waits for its result. */
  child(i: number, agent: string, options?: SendOptions): Promise<unknown>
  /** Sends a parent job, whose data is 0. */
  start(agent: string, options?: SendOptions): Promise<unknown>
  /** The cycles that are reported within 12 s. */
  cycles(): Promise<Pick<Cycle, 'agents' | 'keyed' | 'resolved'>[]>
  readonly senders: readonly Agent[]
}

const OWN_AGENT = [{ agents: ['a'], keyed: false, resolved: false }]
const CONTRACT = defineAgent({ name: 'a', messages: { work: { input: z.number() } } })

function test(title: string, work: (stage: Stage) => Promise<void>): void {
  it(title, () =>
    withMesh({ nodes: 2, disks: true, controlPlane: { voters: [0] } }, async (mesh) => {
      const events = numbers(2).map((i) => eventsOf(mesh, i))
      const senders = await Promise.all(mesh.nodes.map((node) => node.agent('sender')))
      await work({
        mesh,
        senders,
        child: async (i, agent, options) => {
          const { id } = await senders[i]!.send(agent, 1, { ...REPLICATED, ...options })
          return mesh.nodes[i]!.jobs.result(agent, id)
        },
        start: (agent, options) => senders[0]!.send(agent, 0, { ...REPLICATED, ...options }),
        cycles: async () => {
          await mesh.advance(12_000)
          const found = events.flat().filter((event) => event.kind === 'send-cycle')
          return found.map(({ agents, keyed, resolved }) => ({ agents: agents.toSorted(), keyed, resolved }))
        }
      })
    })
  )
}

describe('a cycle through replicated jobs', () => {
  for (const [name, wait] of Object.entries<(stage: Stage) => Promise<unknown>>({
    'result()': ({ child }) => child(1, 'a'),
    'receipt.settled': async ({ senders }) => await (await senders[1]!.send('a', 1, REPLICATED)).settled,
    'watch()': async ({ mesh, senders }) => {
      const { id } = await senders[1]!.send('a', 1, REPLICATED)
      for await (const _ of mesh.nodes[1]!.jobs.watch('a', id));
    },
    'a typed client': async ({ senders }) => {
      const { work } = senders[1]!.client(CONTRACT)
      return work.result((await work.submit(1)).id)
    }
  })) {
    test(`is reported if a parent awaits its child with ${name}`, async (stage) => {
      await stage.mesh.nodes[1]!.agent('a', { receive: { work: () => wait(stage) } })
      await stage.start('a')
      assert.deepEqual(await stage.cycles(), OWN_AGENT)
    })
  }

  for (const kind of ['receive', 'handle'] as const) {
    test(`is reported if parents hold every slot of a pool of ${kind} handlers`, async ({
      mesh,
      child,
      start,
      cycles
    }) => {
      for (const [i, node] of mesh.nodes.entries())
        (await node.agent('a'))[kind]('work', () => mesh.sleep(500).then(() => child(i, 'a')), { concurrency: 2 })
      await Promise.all(numbers(4).map(() => start('a')))
      assert.deepEqual(await cycles(), OWN_AGENT)
    })

    test(`is reported if a ${kind} handler awaits a job with its own key`, async ({ mesh, child, start, cycles }) => {
      for (const [i, node] of mesh.nodes.entries())
        (await node.agent('a'))[kind]('work', () => child(i, 'a', { key: 'k' }), { concurrency: 4 })
      await start('a', { key: 'k' })
      assert.deepEqual(await cycles(), [{ ...OWN_AGENT[0], keyed: true }])
    })
  }

  test('ends if it also has a send', async ({ mesh, senders, child, start, cycles }) => {
    let result: unknown
    await mesh.nodes[0]!.agent('a', { receive: async ({ data }) => data === 0 && (result = await child(0, 'b')) })
    await mesh.nodes[1]!.agent('b', { handle: { work: async () => (await senders[1]!.send('a', 1)).status } })
    await start('a')
    assert.deepEqual([await cycles(), result], [[{ agents: ['a', 'b'], keyed: false, resolved: true }], 'sent'])
  })

  test('is not reported while a slot or another handler can take the child', async ({ mesh, child, start, cycles }) => {
    const slow = (): Promise<void> => mesh.sleep(60_000)
    const a = await mesh.nodes[1]!.agent('a')
    a.receive('work', ({ data }) => (data === 0 ? child(1, 'a') : slow()), { concurrency: 2 })
    const b = await mesh.nodes[1]!.agent('b')
    b.receive(() => child(1, 'b', { type: 'leaf' }))
    b.handle('leaf', slow)
    await Promise.all([start('a'), start('b')])
    assert.deepEqual(await cycles(), [])
  })
})
