import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Agent } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { withMesh } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'

/** Requests of 4 MiB and the default limits, at a scale of 1 to 16. The data must not be compressible. */
const BYTES = 2 ** 18
const DATA = randomBytes(BYTES)
const limits = { linkQueueBytes: 2 * BYTES, creditBytes: BYTES, mailbox: { bytes: 4 * BYTES } }
const READ = { type: 'read', timeout: 30_000 } as const

const CALLS: Record<string, (caller: Agent) => Promise<unknown>> = {
  requests: async (caller) => (await caller.request('ocr', DATA, READ)).data,
  'keyed requests': async (caller) => (await caller.request('ocr', DATA, { ...READ, key: 'k' })).data,
  streams: async (caller) => (await Array.fromAsync(caller.stream('ocr', DATA, READ)))[0]!.data,
  gathers: async (caller) => {
    const { reply, error } = (await Array.fromAsync(caller.gather('ocr', DATA, READ)))[0]!
    return error?.code ?? reply!.data
  }
}

function withCallers(
  count: number,
  concurrency: number,
  work: (mesh: Mesh, callers: Agent[]) => Promise<void>
): Promise<void> {
  return withMesh({ nodes: numbers(count + 1).map(() => ({ limits })) }, async (mesh) => {
    const [home, ...others] = mesh.nodes
    const ocr = await home!.agent('ocr')
    ocr.handle('read', ({ data }) => mesh.sleep(50).then(() => data.length), { concurrency })
    const callers = await Promise.all(others.map((node) => node.agent('caller')))
    await mesh.advance(1_000)
    await work(mesh, callers)
  })
}

function outcomesOf(mesh: Mesh, calls: Promise<unknown>[]): Promise<unknown[]> {
  return mesh.run(Promise.all(calls.map((call) => call.catch(({ code }) => code))))
}

describe('large calls that are made together to an idle agent', () => {
  for (const [name, call] of Object.entries(CALLS)) {
    for (const [from, count, concurrency] of [
      ['one node', 1, 256],
      ['six nodes to one slot', 6, 1]
    ] as const) {
      it(`are all answered: ${name} from ${from}`, () =>
        withCallers(count, concurrency, async (mesh, callers) => {
          const calls = callers.flatMap((caller) => numbers(4).map(() => call(caller)))
          assert.deepEqual(
            await outcomesOf(mesh, calls),
            calls.map(() => BYTES)
          )
        }))
    }
  }

  it('wait no longer than their timeout', () =>
    withCallers(1, 1, async (mesh, [caller]) => {
      const calls = numbers(8).map(() => caller!.request('ocr', DATA, { ...READ, key: 'k', timeout: 100 }))
      assert.equal((await outcomesOf(mesh, calls)).at(-1), 'ERR_TIMEOUT')
    }))

  it('are refused once the waiting ones hold 64 times the send queue', () =>
    withCallers(1, 256, async (mesh, [caller]) => {
      const outcomes = await outcomesOf(
        mesh,
        numbers(140).map(() => CALLS['requests']!(caller!))
      )
      assert.deepEqual([...new Set(outcomes.slice(0, 128)), outcomes.at(-1)], [BYTES, 'ERR_QUEUE_FULL'])
    }))
})
