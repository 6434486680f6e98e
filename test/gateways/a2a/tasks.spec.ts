import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { z } from 'zod'
import { writeFiles } from '../../../scripts/upgrade/fixtures.ts'
import { createNode, defineAgent, MeshError, type Node, type NodeOptions } from '../../../src/index.ts'
import { LIBRARY } from '../../kit/entry-points.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { eventsOf, messageOf, RpcClient, stateOf, TOKENS } from './kit.ts'

const FILE = { bytes: Uint8Array.of(1), filename: 'a.png', mediaType: 'image/png' }
const NOW = { returnImmediately: true }
const contract = defineAgent({ name: 'desk', requests: { work: {}, book: { input: z.object({ day: z.string() }) } } })
const work = { metadata: { skill: 'work' } }
const runs: string[] = []
const held = new Map<string, { finish(): void; signal: AbortSignal }>()

function host(node: Node): Promise<unknown> {
  return node.agent(contract, {
    handle: {
      book: ({ data, extensions }) => {
        if (extensions?.a2aturn === 2) return `booked ${data.day}`
        throw new MeshError('ERR_INPUT_REQUIRED', 'Which day?', { details: { data: { fields: ['day'] } } })
      },
      async *work({ data }, { signal }) {
        runs.push(data)
        if (data === 'pay') throw new MeshError('ERR_AUTH_REQUIRED', 'Approve it')
        if (data.startsWith('approve'))
          yield { a2aEvent: { statusUpdate: { status: { state: 'TASK_STATE_AUTH_REQUIRED' } } } }
        if (/^(hold|approve)/.test(data)) await new Promise<void>((finish) => held.set(data, { finish, signal }))
        yield ['chart', FILE]
      }
    }
  })
}

async function holding(key: string): Promise<{ finish(): void; signal: AbortSignal }> {
  await until('the handler', () => held.has(key))
  return held.get(key)!
}

function gatewayOptions(tasks: 'local' | 'replicated' | undefined, more: NodeOptions): NodeOptions {
  const transports = { http2: { listen: '127.0.0.1:0', tokens: TOKENS } }
  return { ...more, transports, a2a: { expose: ['desk', 'doomed'], ...(tasks && { tasks }) } }
}

const clientOf = (node: Node, token?: string, agent = 'desk') =>
  new RpcClient(`${node.endpoints[0]}/a2a/${agent}`, token)

/** Starts a node in a process of its own, and resolves with the first line that `script` prints. */
async function inProcess(options: NodeOptions, script: string): Promise<{ line: string } & Disposable> {
  const source = `import { createNode } from '${LIBRARY}'
    const node = await createNode(${JSON.stringify({ ...options, logger: false })})
    await node.ready()
    process.stdin.resume().on('end', () => process.exit())
    ${script}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [line] = await once(child.stdout, 'data')
  return { line: String(line).trim(), [Symbol.dispose]: () => void child.kill('SIGKILL') }
}

for (const mode of ['local', 'replicated'] as const) {
  describe(`${mode} A2A tasks${mode === 'replicated' ? ' [slow]' : ''}`, function () {
    this.timeout(120_000)
    const nodes: Node[] = []
    let folder: Awaited<ReturnType<typeof temporaryFolder>>
    let bootstrap: string[]
    /** With replicated tasks, these two use different gateways. */
    let first: RpcClient
    let second: RpcClient
    before(async () => {
      folder = await temporaryFolder()
      for (let index = 0; index < (mode === 'local' ? 1 : 3); index++) {
        const voter = mode === 'local' ? {} : { dataDir: join(folder.path, `${index}`), controlPlane: { expect: 3 } }
        nodes.push(await createNode(gatewayOptions(mode, { ...voter, bootstrap: nodes[0]?.multiaddrs ?? [] })))
      }
      bootstrap = nodes.flatMap(({ multiaddrs }) => multiaddrs.map(String))
      await host(nodes[0]!)
      if (mode === 'replicated') await nodes[0]!.jobs.counts({ timeout: 60_000 })
      first = clientOf(nodes[0]!)
      second = clientOf(nodes.at(-1)!)
    })
    after(async () => {
      await Promise.all(nodes.map((node) => node.stop({ drain: false })))
      await folder[Symbol.asyncDispose]()
    })

    it('survive a refused answer, and report every turn to a subscriber', async () => {
      const asked = await first.send([{ data: { day: '?' } }], { metadata: { skill: 'book' } })
      assert.deepEqual(asked.status.message.parts, [{ text: 'Which day?' }, { data: { fields: ['day'] } }])
      const subscription = await first.post('SubscribeToTask', { id: asked.id })
      const refused = await second.send('Monday', { taskId: asked.id })
      assert.deepEqual([stateOf(refused), refused.status.message.metadata.code], ['INPUT_REQUIRED', 'ERR_VALIDATION'])
      const waiting = await first.call('ListTasks', { contextId: asked.contextId, status: 'TASK_STATE_INPUT_REQUIRED' })
      assert.equal(waiting.totalSize, 1)
      const done = await second.send('{"day":"Monday"}', { taskId: asked.id })
      assert.deepEqual(done.artifacts[0].parts, [{ text: 'booked Monday' }])
      const states = (await eventsOf(subscription)).flatMap(({ statusUpdate }) =>
        statusUpdate ? stateOf(statusUpdate) : []
      )
      assert.deepEqual(states, ['WORKING', 'INPUT_REQUIRED', 'WORKING', 'COMPLETED'])
      assert.deepEqual(await first.call('GetTask', { id: asked.id }), done)
    })

    it('run a repeated message once, and belong to their caller', async () => {
      runs.length = 0
      const fields = { metadata: { skill: 'work', by: { b: 1, a: 2 } }, messageId: 'order-1' }
      const reordered = { ...fields, metadata: { by: { a: 2, b: 1 }, skill: 'work' } }
      const [a, b] = await Promise.all([first.send('once', fields), second.send('once', fields)])
      assert.deepEqual(a.artifacts[0].parts, [
        { text: 'chart' },
        { raw: 'AQ==', filename: 'a.png', mediaType: 'image/png' }
      ])
      assert.deepEqual([b, await second.send('once', reordered)], [a, a])
      assert.deepEqual(runs, ['once'])
      const bob = clientOf(nodes.at(-1)!, TOKENS.bob)
      for (const method of ['GetTask', 'CancelTask', 'SubscribeToTask']) {
        assert.equal((await bob.call(method, { id: a.id })).error.code, -32001)
      }
      assert.equal((await bob.call('ListTasks', {})).totalSize, 0)
      assert.notEqual((await bob.send('once', fields)).id, a.id)
    })

    it('wait for an authorization, which a message or the handler resolves', async () => {
      const outside = await first.send(`approve ${mode}`, work)
      assert.equal(stateOf(outside), 'AUTH_REQUIRED')
      const subscription = await second.post('SubscribeToTask', { id: outside.id })
      ;(await holding(`approve ${mode}`)).finish()
      assert.equal(stateOf((await eventsOf(subscription)).at(-1).statusUpdate), 'COMPLETED')
      for (const text of ['pay', `approve by message ${mode}`]) {
        const asked = await first.send(text, work)
        assert.equal(stateOf(asked), 'AUTH_REQUIRED')
        assert.equal(stateOf(await second.send('yes', { taskId: asked.id })), 'COMPLETED')
        assert.equal(stateOf(await first.call('GetTask', { id: asked.id })), 'COMPLETED')
      }
    })

    it('are cancelled while they work or wait', async () => {
      const working = await first.send(`hold ${mode}`, work, NOW)
      const { signal } = await holding(`hold ${mode}`)
      for (const { id } of [working, await first.send('pay', work)]) {
        const subscription = await first.post('SubscribeToTask', { id })
        assert.equal(stateOf(await second.call('CancelTask', { id })), 'CANCELED')
        assert.equal(stateOf((await eventsOf(subscription)).at(-1).statusUpdate), 'CANCELED')
        assert.equal((await first.send('late', { taskId: id })).error.code, -32004)
      }
      await until('the abort', () => signal.aborted)
    })

    it('include one that 0.1.0 has stored while it waited for input', async () => {
      const dataDir = join(folder.path, 'stored')
      const recording = await readFile(join(import.meta.dirname, 'waiting-task-0.1.0b.json.gz'))
      const { id, files } = JSON.parse(gunzipSync(recording).toString())
      writeFiles(dataDir, files)
      const options = gatewayOptions(mode, { dataDir, bootstrap })
      await using node = await createNode({ ...options, a2a: { ...options.a2a, taskTtl: 2 ** 40 } })
      await node.ready()
      const done = await clientOf(node).send([{ data: { day: 'Friday' } }], { taskId: id })
      assert.deepEqual([done.history.length, done.artifacts[0].parts], [3, [{ text: 'booked Friday' }]])
    })

    if (mode === 'local') return

    it('outlive the gateway that accepted them', async () => {
      let id: string
      {
        using gateway = await inProcess(gatewayOptions(mode, { bootstrap }), 'console.log(node.endpoints[0])')
        id = (await new RpcClient(`${gateway.line}/a2a/desk`).send('hold orphan', work, NOW)).id
        await holding('hold orphan')
      }
      const subscription = await second.post('SubscribeToTask', { id })
      ;(await holding('hold orphan')).finish()
      assert.equal(stateOf((await eventsOf(subscription)).at(-1).statusUpdate), 'COMPLETED')
      assert.equal(runs.filter((data) => data === 'hold orphan').length, 1)
    })

    it('fail if their worker dies, and do not run again', async () => {
      const script = `await node.agent('doomed', { handle: { async *work() { yield 'begun'; await new Promise(() => {}) } } })
        console.log('up')`
      const client = clientOf(nodes[1]!, undefined, 'doomed')
      let stream: Response
      let repeats = 0
      {
        using _worker = await inProcess({ bootstrap }, script)
        stream = await client.post('SendStreamingMessage', messageOf('go'))
        await until('the first part', async () => {
          return (await client.call('ListTasks', { includeArtifacts: true })).tasks?.[0]?.artifacts.length === 1
        })
        await nodes[2]!.agent('doomed', { handle: { work: () => ++repeats } })
      }
      const { status } = (await eventsOf(stream)).at(-1).statusUpdate
      assert.deepEqual(
        [status.state, status.message.metadata.code, repeats],
        ['TASK_STATE_FAILED', 'ERR_WORKER_LOST', 0]
      )
    })
  })
}
