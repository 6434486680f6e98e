import assert from 'node:assert/strict'
import { ReplicatedTasks } from '../../../src/gateways/tasks/replicated-tasks.ts'
import type { NewTurn, TaskName, Turn } from '../../../src/gateways/tasks/types.ts'
import type { AgentHandlers } from '../../../src/index.ts'
import type { TurnJobs } from '../../../src/jobs/turns.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { collect, jobsMesh } from '../../jobs/kit.ts'

const TASK = { agent: 'worker', id: 'one' }
const SIMULATED_EPOCH = Date.UTC(2026, 0, 1)
const TTL = 7_200_000
const NEVER = new AbortController().signal

function turn(data: unknown, more: Partial<NewTurn> = {}): NewTurn {
  return { type: 'work', data, record: { about: data }, subject: 'context', ...more }
}

async function tasksOn(mesh: Mesh, index: number, owner = 'alice', ttl = TTL): Promise<ReplicatedTasks> {
  const node = mesh.nodes[index]!
  const after = (ms: number, run: () => void) => {
    let isCancelled = false
    void mesh.sleep(ms).then(() => isCancelled || run())
    return { cancel: () => void (isCancelled = true) }
  }
  const clock = { now: () => SIMULATED_EPOCH + mesh.now, after }
  const sender = await node.agent(owner)
  return new ReplicatedTasks({ protocol: 'a2a', owner, sender, jobs: node.jobs as TurnJobs, clock, ttl })
}

/** The turns once the last one has stopped working. */
async function ended(tasks: ReplicatedTasks, task: TaskName = TASK): Promise<Turn[]> {
  const turns = await tasks.read(task)
  if (turns.at(-1)!.state !== 'working') return turns
  for await (const update of tasks.watch(task, turns, NEVER))
    if (update.kind === 'turn' && update.turn.state !== 'working') break
  return tasks.read(task)
}

const QUESTION = 'Which one? '.repeat(1_000)
const asking: AgentHandlers = {
  handle: {
    work: async function* ({ data }, ctx) {
      ctx.progress('not a part')
      yield `saw ${data}`
      if (data === 'ask') throw Object.assign(new Error(QUESTION), { code: 'ERR_INPUT_REQUIRED' })
      yield 'done'
    }
  }
}

describe('replicated tasks', () => {
  it('continue on another gateway, and accept one of two answers', async () => {
    await using kit = await jobsMesh()
    const { mesh } = kit
    await mesh.nodes[4]!.agent('worker', asking)
    const [first, second] = [await tasksOn(mesh, 3), await tasksOn(mesh, 0)]
    assert.equal(await first.submit(TASK, 1, turn('ask')), 'stored')
    assert.equal(await second.submit(TASK, 1, turn('ask')), 'duplicate')
    assert.equal(await second.submit(TASK, 1, turn('ask', { record: 'other' })), 'conflict')
    const asked = await ended(second)
    assert.partialDeepStrictEqual(asked, [
      { state: 'input-required', parts: ['saw ask'], subject: 'context', error: { message: QUESTION } }
    ])
    const updates = collect(second.watch(TASK, asked, NEVER))
    const answers = await Promise.all([first.submit(TASK, 2, turn('a')), second.submit(TASK, 2, turn('b'))])
    assert.deepEqual(answers.toSorted(), ['conflict', 'stored'])
    const winner = answers[0] === 'stored' ? 'a' : 'b'
    assert.deepEqual(
      (await updates).map((update) => (update.kind === 'part' ? update.data : update.turn.state)),
      ['working', `saw ${winner}`, 'done', 'completed']
    )
    assert.deepEqual(
      (await first.read(TASK)).map(({ record, parts }) => [record, parts.length]),
      [
        [{ about: 'ask' }, 1],
        [{ about: winner }, 2]
      ]
    )
    const listed = await collect(first.list('worker'))
    assert.partialDeepStrictEqual(listed, [{ ...TASK, state: 'completed', subject: 'context' }])
    assert.equal(listed.length, 1)
  })

  it('are visible only to their caller, and only for their time to live', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh } = kit
    await mesh.nodes[2]!.agent('worker', { handle: { work: () => 'secret' } })
    const [alice, bob] = [await tasksOn(mesh, 1), await tasksOn(mesh, 1, 'bob')]
    await alice.submit(TASK, 1, turn(1))
    assert.deepEqual((await ended(alice))[0]!.parts, ['secret'])
    assert.deepEqual([await bob.read(TASK), await collect(bob.list()), await bob.cancel(TASK)], [[], [], false])
    const brief = await tasksOn(mesh, 0, 'alice', 1_000)
    await mesh.advance(1_000)
    assert.deepEqual([await brief.read(TASK), await collect(brief.list())], [[], []])
  })

  it('are cancelled while they work or wait for input', async () => {
    await using kit = await jobsMesh()
    const { mesh, until } = kit
    const signals: AbortSignal[] = []
    const hang = (_: unknown, { signal }: { signal: AbortSignal }) => new Promise(() => signals.push(signal))
    await mesh.nodes[4]!.agent('worker', { handle: { ...asking.handle, hang } })
    const tasks = await tasksOn(mesh, 3)
    const running = { ...TASK, id: 'two' }
    await tasks.submit(TASK, 1, turn('ask'))
    await tasks.submit(running, 1, turn(1, { type: 'hang' }))
    const updates = collect(tasks.watch(TASK, await ended(tasks), NEVER))
    await until(() => signals.length === 1)
    assert.deepEqual([await tasks.cancel(TASK), await tasks.cancel(running)], [true, true])
    await until(() => signals[0]!.aborted)
    assert.partialDeepStrictEqual(await updates, [{ turn: { number: 1, state: 'cancelled' } }])
    assert.equal(await tasks.submit(TASK, 2, turn('late')), 'conflict')
    assert.deepEqual(
      (await tasks.read(TASK)).map(({ state }) => state),
      ['cancelled']
    )
    assert.deepEqual(
      (await collect(tasks.list())).map(({ state }) => state),
      ['cancelled', 'cancelled']
    )
  })

  it('run in `handle`, while other jobs of their type wait for `receive` in the same pool', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const { mesh } = kit
    const slow = (name: string) => [() => mesh.sleep(200).then(() => name), { concurrency: 1 }] as const
    for (const index of [2, 3])
      await mesh.nodes[index]!.agent('worker', { receive: slow('receive'), handle: { '*': slow('handle') } })
    const [tasks, sender] = [await tasksOn(mesh, 1), await mesh.nodes[1]!.agent('sender')]
    const ids = Array.from({ length: 12 }, (_, i) => String(i))
    for (const id of ids) {
      await tasks.submit({ ...TASK, id }, 1, turn(id))
      await sender.send('worker', id, { id, type: 'work', durable: 'replicated' })
    }
    for (const id of ids) {
      assert.deepEqual((await ended(tasks, { ...TASK, id }))[0]!.parts, ['handle'])
      assert.equal(await mesh.nodes[1]!.jobs.result('worker', id), 'receive')
    }
  })

  it('replace a working turn with the next one', async () => {
    await using kit = await jobsMesh()
    const signals: AbortSignal[] = []
    await kit.mesh.nodes[4]!.agent('worker', {
      handle: { work: ({ data }, { signal }) => (data === 2 ? 'second' : new Promise(() => signals.push(signal))) }
    })
    const tasks = await tasksOn(kit.mesh, 3)
    await tasks.submit(TASK, 1, turn(1))
    await kit.until(() => signals.length === 1)
    const updates = collect(tasks.watch(TASK, await tasks.read(TASK), NEVER))
    await tasks.submit(TASK, 2, turn(2))
    assert.deepEqual(
      (await updates).map((update) => (update.kind === 'part' ? update.data : update.turn.state)),
      ['working', 'second', 'completed']
    )
    await kit.until(() => signals[0]!.aborted)
  })

  for (const kind of ['handle', 'receive'] as const) {
    for (const fault of ['dies', 'stops', 'dies with the leader'] as const) {
      it(`do not repeat a turn whose ${kind} worker ${fault} [slow]`, async () => {
        await using kit = await jobsMesh({ workers: 2 })
        const { mesh, until } = kit
        const leader = await kit.leader()
        const starts: number[] = []
        for (const index of [4, 5])
          await mesh.nodes[index]!.agent('worker', { [kind]: { work: () => new Promise(() => starts.push(index)) } })
        const tasks = await tasksOn(mesh, 3)
        await tasks.submit(TASK, 1, turn(1))
        await until(() => starts.length === 1)
        if (fault === 'stops') await mesh.nodes[starts[0]!]!.stop({ drain: false })
        else await Promise.all([mesh.crash(starts[0]!), fault === 'dies' || mesh.crash(leader)])
        assert.partialDeepStrictEqual(await ended(tasks), [{ state: 'failed', error: { code: 'ERR_WORKER_LOST' } }])
        assert.equal(starts.length, 1)
      })
    }
  }

  it('keep a running turn through the death of the leader [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, until } = kit
    const leader = await kit.leader()
    const result = Promise.withResolvers<string>()
    let starts = 0
    const work = (): Promise<string> => {
      starts++
      return result.promise
    }
    for (const index of [4, 5]) await mesh.nodes[index]!.agent('worker', { handle: { work } })
    const tasks = await tasksOn(mesh, 3)
    await tasks.submit(TASK, 1, turn(1))
    await until(() => starts === 1)
    await mesh.crash(leader)
    await mesh.advance(20_000)
    result.resolve('survived')
    assert.partialDeepStrictEqual(await ended(tasks), [{ state: 'completed', parts: ['survived'] }])
    assert.equal(starts, 1)
  })

  for (const fault of ['dies', 'stops', 'drains', 'dies with the leader'] as const) {
    it(`repeat an idempotent turn with its steps and children if its worker ${fault} [slow]`, async () => {
      await using kit = await jobsMesh({ workers: 2 })
      const { mesh, until } = kit
      const leader = await kit.leader()
      const [starts, paid]: [number[], string[]] = [[], []]
      const pay = (what: string): string => paid[paid.push(what) - 1]!
      await mesh.nodes[3]!.agent('helper', { handle: { help: () => pay('child') } })
      const go = Promise.withResolvers<void>()
      for (const index of [4, 5]) {
        await mesh.nodes[index]!.agent('worker', {
          handle: {
            async *work(_, ctx) {
              yield await ctx.step('plan', () => pay('plan'))
              yield await ctx.child('help', 'helper', 1, { type: 'help' })
              if (starts.push(index) === 1) await go.promise
              yield await ctx.step('write', () => pay(`write ${starts.length}`))
            }
          }
        })
      }
      const tasks = await tasksOn(mesh, 3)
      await tasks.submit(TASK, 1, turn(1, { idempotent: true }))
      const updates = collect(tasks.watch(TASK, await tasks.read(TASK), NEVER))
      await until(() => starts.length === 1)
      await mesh.advance(1_000)
      if (fault === 'stops') await mesh.nodes[starts[0]!]!.stop({ drain: false })
      else if (fault === 'drains')
        await Promise.all([mesh.nodes[starts[0]!]!.stop(), mesh.sleep(1_000).then(go.resolve)])
      else await Promise.all([mesh.crash(starts[0]!), fault === 'dies' || mesh.crash(leader)])
      const [{ state, parts }] = (await ended(tasks)) as [Turn]
      assert.deepEqual([state, parts, paid], ['completed', ['plan', 'child', 'write 2'], ['plan', 'child', 'write 2']])
      const seen = (await updates).map((update) => (update.kind === 'part' ? update.data : update.turn.state))
      assert.deepEqual(seen.slice(-6), ['child', 'working', 'plan', 'child', 'write 2', 'completed'])
    })
  }

  for (const kind of ['handle', 'receive'] as const) {
    it(`do not repeat the error of an idempotent turn's ${kind} handler`, async () => {
      await using kit = await jobsMesh({ voters: 1 })
      let runs = 0
      await kit.mesh.nodes[2]!.agent('worker', { [kind]: { work: () => Promise.reject(new Error(`run ${++runs}`)) } })
      const tasks = await tasksOn(kit.mesh, 1)
      await tasks.submit(TASK, 1, turn(1, { idempotent: true }))
      assert.partialDeepStrictEqual(await ended(tasks), [{ state: 'failed', error: { message: 'run 1' } }])
    })
  }

  it('fail an idempotent turn that kills its workers [slow]', async () => {
    await using kit = await jobsMesh({ workers: 4 })
    const { mesh } = kit
    let runs = 0
    for (const index of [4, 5, 6, 7]) {
      const work = () => new Promise(() => void mesh.sleep(100 * ++runs).then(() => mesh.crash(index)))
      await mesh.nodes[index]!.agent('worker', { handle: { work } })
    }
    const tasks = await tasksOn(mesh, 3)
    await tasks.submit(TASK, 1, turn(1, { idempotent: true }))
    assert.partialDeepStrictEqual(await ended(tasks), [{ state: 'failed', error: { code: 'ERR_POISON' } }])
    assert.equal(runs, 3)
  })

  it('end a turn at its time to live [slow]', async () => {
    await using kit = await jobsMesh()
    await kit.mesh.nodes[4]!.agent('worker', { handle: { work: () => new Promise(() => {}) } })
    const tasks = await tasksOn(kit.mesh, 3, 'alice', 15_000)
    await tasks.submit(TASK, 1, turn(1))
    assert.match((await ended(tasks))[0]!.error!.message, /time to live/)
  })

  it('say that they need a control plane', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const message = /a2a.tasks is 'replicated'/
    await assert.rejects((await tasksOn(mesh, 0)).submit(TASK, 1, turn(1)), { code: 'ERR_NO_CONSENSUS', message })
  })
})
