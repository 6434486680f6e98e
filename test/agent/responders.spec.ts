import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import { PART_WINDOW } from '../../protocols/request-response/constants.ts'
import type { Context } from '../../src/agent/types.ts'
import { numbers } from '../kit/numbers.ts'
import { gate, settlementOf, withMesh } from './fixtures.ts'

async function collect(items: AsyncIterable<{ data: unknown }>): Promise<unknown[]> {
  const found: unknown[] = []
  for await (const { data } of items) found.push(data)
  return found
}

for (const [where, caller] of [
  ['on the same node', 0],
  ['on another node', 1]
] as const) {
  describe(`a responder whose caller is ${where}`, () => {
    it('aborts a cancelled handler and rejects the call at once', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const seen: AbortSignal[] = []
        const handle = {
          wait: async (_: unknown, ctx: Context) => {
            seen.push(ctx.signal)
            await new Promise(() => {})
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const stop = new AbortController()
        const fate = settlementOf(agent.request('worker', 1, { type: 'wait', signal: stop.signal, timeout: 60_000 }))
        await mesh.advance(50)
        stop.abort(new Error('changed my mind'))
        await mesh.advance(0)
        assert.equal(fate.code, 'ERR_ABORTED')
        await mesh.advance(50)
        assert.equal(seen[0]!.aborted, true)
        await assert.rejects(mesh.run(agent.request('worker', 1, { type: 'wait', signal: AbortSignal.abort() })), {
          code: 'ERR_ABORTED'
        })
        assert.equal(seen.length, 1)
      })
    })

    it('closes a request body that is still pending at the reply', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        let left = 0
        const source: AsyncIterable<number> = {
          [Symbol.asyncIterator]: () => ({
            next: () => new Promise(() => {}),
            return: async () => {
              left++
              return { done: true, value: undefined }
            }
          })
        }
        const read = async ({ data }: { data: AsyncIterable<number> }): Promise<string> => {
          data[Symbol.asyncIterator]()
            .next()
            .catch(() => {})
          return 'enough'
        }
        await mesh.run(mesh.nodes[0]!.agent('reader', { handle: { first: read } }))
        assert.equal((await mesh.run(agent.request('reader', source, { type: 'first' }))).data, 'enough')
        await mesh.advance(50)
        assert.equal(left, 1)
      })
    })

    it('does not lose its default slots to cancelled streams that never continue', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const worker = await mesh.run(mesh.nodes[0]!.agent('worker'))
        async function* stuck(): AsyncGenerator<number> {
          yield 1
          await new Promise(() => {})
        }
        worker.handle('stuck', async () => stuck())
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        for (let i = 0; i < 260; i++) {
          const parts = agent.stream('worker', i, { type: 'stuck', timeout: 1_000 })[Symbol.asyncIterator]()
          assert.equal((await mesh.run(parts.next())).value?.data, 1)
          await mesh.run(parts.return!())
          await mesh.advance(50)
        }
      })
    })

    it('closes a stream returned after its caller left', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const held = gate()
        const calls: string[] = []
        const stream = {
          [Symbol.asyncIterator]: () => ({
            next: () => Promise.resolve({ done: calls.push('next') > 9, value: 0 }),
            return: () => Promise.resolve({ done: calls.push('return') > 0, value: undefined })
          })
        }
        const handle = { late: () => held.passed.then(() => stream) }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const stop = new AbortController()
        const parts = agent.stream('worker', 0, { type: 'late', signal: stop.signal })[Symbol.asyncIterator]()
        const fate = settlementOf(parts.next())
        await mesh.advance(50)
        stop.abort()
        await mesh.advance(50)
        assert.equal(fate.code, 'ERR_ABORTED')
        held.open()
        await mesh.advance(50)
        assert.deepEqual(calls, ['return'])
      })
    })

    it('runs a request once, whatever code its handler throws', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let begun = 0
        for (const node of mesh.nodes) {
          const worker = await mesh.run(node.agent('worker'))
          worker.handle('nested', () => {
            begun++
            return worker.request('nobody', 0)
          })
        }
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        await mesh.advance(1_000)
        const peer = mesh.nodes[0]!.peerId
        for (const target of ['worker', { name: 'worker', peer }]) {
          const options = { type: 'nested', idempotent: true }
          await assert.rejects(mesh.run(agent.request(target, 0, options)), { code: 'ERR_NO_RESPONDERS' })
        }
        assert.equal(begun, 2)
      })
    })

    it('passes the deadline to the handler and cancels both sides when it expires', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const contexts: { left: number; signal: AbortSignal }[] = []
        const epoch = Date.UTC(2026, 0, 1)
        const handle = {
          wait: async (_: unknown, { deadline, signal }: Context) => {
            contexts.push({ left: deadline! - epoch - mesh.now, signal })
            await new Promise(() => {})
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const fate = settlementOf(agent.request('worker', 1, { type: 'wait', timeout: 700 }))
        await mesh.advance(650)
        assert.equal(fate.status, 'pending')
        await mesh.advance(100)
        assert.equal(fate.code, 'ERR_TIMEOUT')
        assert.ok(contexts[0]!.left > 600 && contexts[0]!.left <= 701, `${contexts[0]!.left}`)
        assert.equal(contexts[0]!.signal.aborted, true)
      })
    })

    it('returns an aborted signal after the call has completed', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const contexts: Context[] = []
        const handle = {
          one: (_: unknown, ctx: Context) => contexts.push(ctx),
          many: async function* (_: unknown, ctx: Context) {
            yield contexts.push(ctx)
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        await mesh.run(agent.request('worker', 0, { type: 'one' }))
        await mesh.run(collect(agent.stream('worker', 0, { type: 'many' })))
        const reasons = contexts.map(({ signal }) => signal.aborted && (signal.reason as MeshError).code)
        assert.deepEqual(reasons, ['ERR_ABORTED', 'ERR_ABORTED'])
      })
    })

    it('matches concurrent replies to their requests', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const handle = { echo: async ({ data }: { data: number }) => data }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const asks = numbers(1_500).map((i) => agent.request('worker', i, { type: 'echo' }))
        const replies = await mesh.run(Promise.all(asks))
        assert.deepEqual(
          replies.map(({ data }) => data),
          numbers(1_500)
        )
        assert.equal(new Set(replies.map(({ id }) => id)).size, 1_500)
      })
    })

    it('returns large replies to many requests in bounded memory [slow]', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const handle = { fetch: () => new Uint8Array(2 ** 16) }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const asks = numbers(400).map((i) => agent.request('worker', i, { type: 'fetch', timeout: 60_000 }))
        const replies = await mesh.run(Promise.all(asks))
        assert.ok(replies.every(({ data }) => (data as Uint8Array).length === 2 ** 16))
      })
    })

    it('respects its concurrency for every outcome', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const worker = await mesh.run(mesh.nodes[0]!.agent('worker'))
        let running = 0
        let most = 0
        worker.handle(
          'job',
          async ({ data }) => {
            most = Math.max(most, ++running)
            await Promise.resolve()
            running--
            if (data % 3 === 0) throw new Error('some fail')
            return data
          },
          { concurrency: 4 }
        )
        worker.handle('stuck', () => new Promise(() => {}), { concurrency: 2 })
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const fates = numbers(60).map((i) => settlementOf(agent.request('worker', i, { type: 'job' })))
        await mesh.advance(200)
        assert.ok(most <= 4)
        assert.deepEqual(
          fates.map(({ status }) => status),
          numbers(60).map((i) => (i % 3 === 0 ? 'rejected' : 'fulfilled'))
        )
        // A stream has no deadline, but its caller can leave.
        for (let i = 0; i < 6; i++) {
          const stop = new AbortController()
          const stream = agent.stream('worker', i, { type: 'stuck', signal: stop.signal })
          const fate = settlementOf(collect(stream))
          await mesh.advance(50)
          stop.abort()
          await mesh.advance(50)
          assert.equal(fate.code, 'ERR_ABORTED')
        }
      })
    })

    it('streams a single value, even if the caller has left', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const held = gate()
        const handle = {
          late: async () => {
            await held.passed
            return 'late'
          },
          value: () => 'value'
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        assert.deepEqual(await mesh.run(collect(agent.stream('worker', 0, { type: 'value' }))), ['value'])
        const stop = new AbortController()
        const fate = settlementOf(collect(agent.stream('worker', 0, { type: 'late', signal: stop.signal })))
        await mesh.advance(50)
        stop.abort()
        await mesh.advance(50)
        held.open()
        await mesh.advance(50)
        assert.equal(fate.code, 'ERR_ABORTED')
        await assert.rejects(mesh.run(agent.request('worker', 0, { type: 'unknown' })), { code: 'ERR_NO_HANDLER' })
      })
    })

    it('produces a stream no faster than it is read', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let made = 0
        const handle = {
          async *count() {
            for (;;) yield made++
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const stream = agent.stream('worker', 0, { type: 'count' })[Symbol.asyncIterator]()
        for (let i = 0; i < 10; i++) assert.equal((await mesh.run(stream.next())).value.data, i)
        await mesh.advance(5_000)
        assert.ok(made <= 10 + 64 + 1, `${made} made, 10 read`)
        for (let i = 10; i < 300; i++) assert.equal((await mesh.run(stream.next())).value.data, i)
        await mesh.run(stream.return!())
        await mesh.advance(100)
        const after = made
        await mesh.advance(5_000)
        assert.equal(made, after)
      })
    })

    it("streams a synchronous generator at the reader's pace and closes it when the reader stops", async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let made = 0
        let finished = 0
        const handle = {
          *count() {
            try {
              for (;;) yield ++made % 2 === 0 ? Promise.resolve(made) : made
            } finally {
              finished++
            }
          },
          *fails() {
            yield 1
            throw new MeshError('ERR_TERMINATED', 'enough')
          },
          list: () => [1, 2]
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const parts = agent.stream('worker', 0, { type: 'count' })[Symbol.asyncIterator]()
        for (let i = 1; i <= 3; i++) assert.equal((await mesh.run(parts.next())).value.data, i)
        await mesh.advance(1_000)
        assert.ok(made <= 2 * PART_WINDOW.parts, `${made} made for a reader of three`)
        await mesh.run(parts.return!())
        await mesh.advance(50)
        assert.equal(finished, 1)
        const failing = agent.stream('worker', 0, { type: 'fails' })[Symbol.asyncIterator]()
        assert.equal((await mesh.run(failing.next())).value.data, 1)
        await assert.rejects(mesh.run(failing.next()), { code: 'ERR_TERMINATED' })
        await assert.rejects(mesh.run(agent.request('worker', 0, { type: 'count' })), { code: 'ERR_UNSUPPORTED' })
        assert.deepEqual((await mesh.run(agent.request('worker', 0, { type: 'list' }))).data, [1, 2])
      })
    })

    it('releases a caller that leaves while waiting for a part', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const signals: AbortSignal[] = []
        const handle = {
          async *stuck(_: unknown, ctx: Context) {
            signals.push(ctx.signal)
            yield 1
            await new Promise(() => {})
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const stream = agent.stream('worker', 0, { type: 'stuck' })[Symbol.asyncIterator]()
        assert.equal((await mesh.run(stream.next())).value.data, 1)
        const next = stream.next()
        await mesh.run(stream.return!(), { limit: 1_000 })
        assert.equal((await next).done, true)
        await mesh.advance(50)
        assert.equal(signals[0]!.aborted, true)
        const unread = agent.stream('worker', 0, { type: 'stuck' })[Symbol.asyncIterator]()
        await mesh.run(unread.return!(), { limit: 1_000 })
        assert.equal(signals.length, 1, 'unread parts are not requested')
      })
    })

    it('reads a streamed request body with backpressure, and fails with its source', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let made = 0
        let finished = 0
        async function* source(fail = Number.POSITIVE_INFINITY) {
          try {
            for (let i = 0; i < 500; i++) {
              if (i === fail) throw new Error('the source broke')
              made++
              yield i
            }
          } finally {
            finished++
          }
        }
        const hold = gate()
        const handle = {
          sum: async ({ data }: { data: AsyncIterable<number> }) => {
            let sum = 0
            for await (const n of data) {
              sum += n
              if (n === 3) await hold.passed
            }
            return sum
          },
          first: async ({ data }: { data: AsyncIterable<number> }) => {
            for await (const n of data) return n
          },
          async *double({ data }: { data: AsyncIterable<number> }) {
            for await (const n of data) yield n * 2
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const sum = settlementOf(agent.request('worker', source(), { type: 'sum', timeout: 60_000 }))
        await mesh.advance(1_000)
        assert.ok(made <= 4 + 64 + 1, `${made} made, 4 read`)
        hold.open()
        await mesh.advance(1_000)
        assert.equal((sum.value as { data: number }).data, (499 * 500) / 2)
        assert.deepEqual(
          await mesh.run(collect(agent.stream('worker', source(), { type: 'double' }))),
          numbers(500).map((i) => i * 2)
        )
        assert.equal((await mesh.run(agent.request('worker', source(), { type: 'first' }))).data, 0)
        await mesh.advance(100)
        assert.equal(finished, 3, 'an abandoned source is closed')
        await assert.rejects(mesh.run(agent.request('worker', source(100), { type: 'sum' })))
        assert.equal(finished, 4)
      })
    })

    it('reports an unrepresentable reply', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const handle = { bad: () => ({ list: [new Error('x'), () => 2] }) }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const refused = { code: 'ERR_UNREPRESENTABLE', message: /a function at \$\.list\[1\]$/ }
        await assert.rejects(mesh.run(agent.request('worker', 1, { type: 'bad' })), refused)
      })
    })

    it('keeps the name, message, code and cause of an error in a reply or a part', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const cause = Object.assign(new RangeError('inner'), { code: 'E_INNER', token: 'secret' })
        const errors = [new TypeError('outer', { cause }), new MeshError('ERR_LIMIT', 'full', { cause })]
        const plain = { name: 'RangeError', message: 'inner', code: 'E_INNER' }
        const expected = [
          { name: 'TypeError', message: 'outer', cause: plain },
          { ...new MeshError('ERR_LIMIT', 'full').toJSON(), cause: plain }
        ]
        const worker = await mesh.nodes[0]!.agent('worker')
        worker.handle('one', ({ data }) => ({ reason: errors[data] }))
        worker.handle('all', async function* () {
          yield* errors
        })
        const agent = await mesh.nodes[caller]!.agent('caller')
        for (const [i, reason] of expected.entries())
          assert.deepEqual((await agent.request('worker', i, { type: 'one' })).data, { reason })
        const parts = agent.stream('worker', 0, { type: 'all' })
        assert.deepEqual(await mesh.run(Array.fromAsync(parts, ({ data }) => data)), expected)
        await assert.rejects(agent.request('worker', cause, { type: 'one' }), { code: 'ERR_UNREPRESENTABLE' })
      })
    })

    it('delivers earlier parts before a stream error', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const handle = {
          async *broken() {
            yield 1
            yield 2
            throw Object.assign(new Error('half-way'), { code: 'E_HALF' })
          }
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const got: unknown[] = []
        const reading = (async () => {
          for await (const { data } of agent.stream('worker', 0, { type: 'broken' })) got.push(data)
        })()
        await assert.rejects(mesh.run(reading), { code: 'E_HALF', message: 'half-way' })
        assert.deepEqual(got, [1, 2])
        await assert.rejects(mesh.run(agent.request('worker', 0, { type: 'broken' })), { code: 'ERR_UNSUPPORTED' })
      })
    })
  })
}

describe('calls whose link is lost', () => {
  it('end on both sides, and idempotent ones are retried', async () => {
    await withMesh({ nodes: 3, timeout: 1_000 }, async (mesh) => {
      const signals: AbortSignal[] = []
      const handle = {
        wait: async (_: unknown, ctx: Context) => {
          signals.push(ctx.signal)
          await new Promise(() => {})
        }
      }
      await mesh.run(mesh.nodes[0]!.agent('worker', { handle }))
      const agent = await mesh.run(mesh.nodes[1]!.agent('caller'))
      const asked = settlementOf(agent.request('worker', 1, { type: 'wait', timeout: 60_000 }))
      const streamed = settlementOf(collect(agent.stream('worker', 1, { type: 'wait' })))
      await mesh.advance(100)
      mesh.partition([0], [1, 2])
      await mesh.advance(68_000)
      assert.deepEqual([asked.code, streamed.code], ['ERR_LINK_CLOSED', 'ERR_LINK_CLOSED'])
      assert.deepEqual(
        signals.map(({ aborted }) => aborted),
        [true, true]
      )
    })
  })

  it('end when their own node stops', async () => {
    for (const caller of [0, 1]) {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const never = () => new Promise(() => {})
        await mesh.run(mesh.nodes[0]!.agent('worker', { handle: { wait: never }, receive: never }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const fates = [
          settlementOf(agent.request('worker', 1, { type: 'wait', timeout: 600_000 })),
          settlementOf(collect(agent.stream('worker', 1, { type: 'wait' }))),
          ...(caller === 1 ? [settlementOf(agent.send('worker', 1, { delivery: 'at-least-once' }))] : [])
        ]
        await mesh.advance(100)
        const began = mesh.now
        const stopping = mesh.run(mesh.nodes[caller]!.stop({ timeout: 3_000 }))
        await (caller === 0 ? stopping : assert.rejects(stopping, { code: 'ERR_ABANDONED', details: { messages: 1 } }))
        assert.ok(mesh.now - began <= 3_100, `stopped after ${mesh.now - began} ms`)
        assert.deepEqual(
          fates.map(({ status }) => status),
          fates.map(() => 'rejected'),
          JSON.stringify(fates)
        )
        await assert.rejects(mesh.run(agent.request('worker', 1, { type: 'wait' })), { code: 'ERR_STOPPED' })
      })
    }
  })
})

describe('requests for a handler whose queue never drains [slow]', () => {
  it('are shed with an error, lowest priority first and never if critical', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const waits: (() => void)[] = []
      const worker = await mesh.run(mesh.nodes[0]!.agent('worker'))
      worker.handle('work', () => new Promise<void>((resolve) => waits.push(resolve)), { concurrency: 1 })
      const agent = await mesh.run(mesh.nodes[1]!.agent('caller'))
      const ask = (priority: 'low' | 'normal' | 'critical') =>
        settlementOf(agent.request('worker', 0, { type: 'work', timeout: 600_000, priority }))
      const first = Array.from({ length: 40 }, () => ask('normal'))
      const proceed = async (times: number) => {
        for (let i = 0; i < times; i++) {
          await mesh.advance(300)
          waits.shift()?.()
        }
      }
      assert.equal((await outcome(ask('low'))).code, undefined)
      await proceed(9)
      assert.equal((await outcome(ask('low'))).code, 'ERR_OVERLOADED')
      await proceed(9)
      assert.equal((await outcome(ask('normal'))).code, 'ERR_OVERLOADED')
      assert.equal((await outcome(ask('critical'))).code, undefined)
      assert.equal(mesh.nodes[0]!.counters().shed, 2)
      await proceed(60)
      assert.ok(first.every(({ status }) => status === 'fulfilled'))
      // Shedding stops once the queue is empty.
      const last = ask('low')
      await proceed(2)
      assert.equal(last.status, 'fulfilled')
      // A much later burst is not shed either, although the last sample showed overload.
      await mesh.advance(60_000)
      const later = Array.from({ length: 10 }, () => ask('low'))
      await proceed(20)
      assert.ok(later.every(({ status }) => status === 'fulfilled'))

      async function outcome(fate: ReturnType<typeof ask>): Promise<ReturnType<typeof ask>> {
        await mesh.advance(10)
        return fate
      }
    })
  })
})
