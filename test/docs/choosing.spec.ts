/** Plays each cell of the failure table in docs/choosing.md on a simulated mesh. */

import assert from 'node:assert/strict'
import type { Agent, Node, SubscribeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { readRepositoryFile, rows } from '../kit/markdown.ts'

const [SENDER, FIRST, SECOND] = [0, 1, 2]
const type = 'work'

type Serve = (node: Node, work: () => Promise<void>) => Promise<unknown>
type Open = (node: Node) => Promise<() => Promise<unknown>>

interface Failure {
  firstRun?: (mesh: Mesh) => Promise<unknown>
  during?: (mesh: Mesh, i: number) => unknown
}

const handler: Serve = (node, work) => node.agent('worker', { handle: { work } })
const receiver: Serve = (node, work) => node.agent('worker', { receive: work })

const member =
  (options: SubscribeOptions): Serve =>
  async (node, work) => {
    const worker = await node.agent('worker')
    await worker.subscribe('jobs', work, { queue: 'workers', ...options }).ready
  }

/** `open` runs on the sender while the workers are up, and returns the call that submits the work. */
const call =
  (submit: (agent: Agent) => Promise<unknown>): Open =>
  async (node) => {
    const agent = await node.agent('sender')
    return () => submit(agent)
  }

const PATTERNS: Record<string, { serve: Serve; open: Open }> = {
  '`request()`': { serve: handler, open: call((agent) => agent.request('worker', 1, { type })) },
  '`send()`': { serve: receiver, open: call((agent) => agent.send('worker', 1, { type })) },
  '`send()`, `durable: true`': {
    serve: receiver,
    open: call((agent) => agent.send('worker', 1, { type, durable: true }))
  },
  "`send()`, `durable: 'replicated'`": {
    serve: receiver,
    open: call((agent) => agent.send('worker', 1, { type, durable: 'replicated' }))
  },
  'queue group': { serve: member({}), open: call((agent) => agent.publish('jobs', 1)) },
  "queue group, `durable: 'replicated'`": {
    serve: member({ durable: 'replicated' }),
    open: call((agent) => agent.publish('jobs', 1, { durable: 'replicated' }))
  },
  pipeline: {
    serve: handler,
    async open(node) {
      const pipeline = await node.pipeline('line', { stages: [{ name: type, agent: 'worker' }] })
      await pipeline.send(0)
      return () => pipeline.send(1)
    }
  }
}

async function broken(mesh: Mesh) {
  await mesh.sleep(1_000)
  throw new Error('broken')
}

const endless = () => new Promise(() => {})

/**
 * In the order of the columns. `firstRun` takes the place of the work's first run, on node `i`. That node also dies
 * with the sender, because a run that has started could otherwise finish work that nothing keeps.
 */
const FAILURES: Record<string, Failure> = {
  'the handler throws': { firstRun: broken },
  'the worker dies': { firstRun: endless, during: (mesh, i) => mesh.crash(i) },
  'no worker is running': {},
  'the sender restarts with its disk': {
    firstRun: endless,
    async during(mesh, i) {
      for (const dead of [SENDER, i]) mesh.crash(dead)
      await mesh.advance(2_000)
      await (await mesh.restart(SENDER)).agent('sender')
    }
  },
  'the sender is replaced': {
    firstRun: endless,
    during(mesh, i) {
      for (const dead of [SENDER, i]) mesh.crash(dead)
    }
  }
}

/** Resolves with `finished`, `error` or `lost`. Without `firstRun`, the pool is empty for `absence` ms. */
async function play(name: string, { firstRun, during }: Failure, absence: number) {
  const { serve, open } = PATTERNS[name]!
  const voters = name.includes('replicated') ? [3, 4, 5] : []
  const controlPlane = voters.length > 0 && { controlPlane: { voters } }
  await using mesh = await createMesh({ nodes: 3 + voters.length, disks: true, ...controlPlane })
  let isSubmitted = false
  let firstWorker: number | undefined
  let outcome: string | undefined
  const start = (i: number) =>
    serve(mesh.nodes[i]!, async () => {
      if (!isSubmitted) return
      if (firstRun !== undefined && firstWorker === undefined) {
        firstWorker = i
        await firstRun(mesh)
      }
      outcome ??= 'finished'
    })
  const advanceUntil = async (condition: () => unknown, limit: number, step: number) => {
    for (const end = mesh.now + limit; !condition() && mesh.now < end; ) await mesh.advance(step)
  }

  for (const i of [FIRST, SECOND]) await start(i)
  await mesh.advance(1_000)
  const submit = await open(mesh.nodes[SENDER]!)
  if (firstRun === undefined) {
    for (const i of [FIRST, SECOND]) await mesh.nodes[i]!.stop()
    await mesh.advance(1_000)
  }
  isSubmitted = true
  submit().catch(() => {
    outcome ??= 'error'
  })
  if (firstRun === undefined) {
    await advanceUntil(() => outcome, absence, 1_000)
    await mesh.restart(FIRST)
    await start(FIRST)
  } else {
    await advanceUntil(() => firstWorker !== undefined, 10_000, 100)
    assert.notEqual(firstWorker, undefined, 'the work never started')
    await mesh.advance(300)
    await during?.(mesh, firstWorker!)
  }
  await advanceUntil(() => outcome, 30_000, 500)
  return outcome ?? 'lost'
}

describe('the failure table of docs/choosing.md', () => {
  const table = rows(readRepositoryFile('docs/choosing.md'), /./).filter(
    (cells) => cells.length === 6 && cells[0]! in PATTERNS
  )

  it('has a row for each pattern', () => {
    assert.deepEqual(
      table.map(([name]) => name),
      Object.keys(PATTERNS)
    )
  })

  for (const [name, ...cells] of table) {
    for (const [i, [failure, steps]] of Object.entries(FAILURES).entries()) {
      it(`${name}, when ${failure}: ${cells[i]} [slow]`, async () => {
        // Ninety seconds outlast the one-minute wait. The tests of each feature check the longer limits.
        const absence = cells[i] === 'waits 1 minute' ? 30_000 : 90_000
        assert.equal(await play(name!, steps, absence), /^(retried|waits)/.test(cells[i]!) ? 'finished' : cells[i])
      })
    }
  }
})
