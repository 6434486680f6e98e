import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
import { TaskStatusNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { REPLICATED_PREFIX } from '../../../../protocols/http2/replicated-jobs.ts'
import { run } from '../../../../src/cli/run.ts'
import type { Node } from '../../../../src/index.ts'
import { temporaryFolder } from '../../../kit/folder.ts'
import { until } from '../../../kit/until.ts'
import { officialProgram, Scope, stdioServer, urlOf } from '../kit.ts'
import { legacyClient, modernClient, TASK_FIXTURE } from './kit.ts'

const ALICE = 'alice-0123456789abcdef0123456789abcdef'
const BOB = 'bob-0123456789abcdef0123456789abcdef'
const transports = { http2: { listen: '127.0.0.1:0', tokens: { alice: ALICE, bob: BOB } } }
const servers = {
  modern: TASK_FIXTURE,
  legacy: stdioServer(new URL('./fixture-legacy.ts', import.meta.url))
}

for (const storage of ['local', 'replicated'] as const) {
  describe(`MCP tasks with the storage '${storage}' [slow]`, function () {
    this.timeout(120_000)
    const scope = new Scope()
    const calls: { signal: AbortSignal; resolve(value: unknown): void }[] = []
    let host: Node
    let gateway: Node
    /** Another gateway, if the storage allows one to serve the task. */
    let other: Node
    const startGateway = async (): Promise<Node> => {
      const node = await scope.node({ bootstrap: host.multiaddrs, transports, mcp: { expose: ['*'], tasks: storage } })
      await until('the agents', () => ['worker', 'modern', 'legacy'].every((name) => node.agents(name).length > 0))
      return node
    }

    before(async () => {
      const voter = storage === 'replicated' && {
        dataDir: scope.use(await temporaryFolder()).path,
        controlPlane: { expect: 1 }
      }
      const everything = { command: process.execPath, args: [officialProgram('server-everything'), 'stdio'] }
      host = await scope.node({ ...voter, mcp: { servers: { ...servers, ...(!voter && { everything }) } } })
      await host.agent('worker', {
        handle: {
          wait: (_, { signal }) => new Promise((resolve) => calls.push({ signal, resolve })),
          count: async function* () {
            yield* [1, 2]
          },
          fail: () => Promise.reject(new Error('on purpose'))
        }
      })
      gateway = other = await startGateway()
      if (storage === 'replicated') other = await startGateway()
    })
    beforeEach(() => void calls.splice(0))
    after(() => scope.disposeAsync())

    it("run an agent's tool for a 2025 client, and only that caller sees it", async () => {
      const { client, start } = await legacyClient(scope, urlOf(gateway), ALICE)
      const statuses: string[] = []
      client.setNotificationHandler(TaskStatusNotificationSchema, ({ params }) => void statuses.push(params.status))
      const tool = (await client.listTools()).tools.find(({ name }) => name === 'worker_wait')
      assert.equal(tool?.execution?.taskSupport, 'optional')
      const id = await start('worker_wait', {}, { ttl: 600_000 })
      const { tasks, result } = await legacyClient(scope, urlOf(other), ALICE)
      assert.partialDeepStrictEqual(await tasks.getTask(id), { status: 'working', ttl: 600_000 })
      const bob = await legacyClient(scope, urlOf(other), BOB)
      await assert.rejects(bob.tasks.getTask(id), { code: -32602 })
      await assert.rejects(bob.tasks.cancelTask(id), { code: -32602 })
      assert.deepEqual((await bob.tasks.listTasks()).tasks, [])
      await until('the call', () => calls.length === 1)
      calls[0]!.resolve({ answer: 42 })
      assert.deepEqual((await result(id)).structuredContent, { answer: 42 })
      assert.partialDeepStrictEqual((await tasks.listTasks()).tasks, [{ taskId: id, status: 'completed' }])
      await assert.rejects(tasks.cancelTask(id), { code: -32602 })
      await until('the notification', () => statuses.includes('completed'))
    })

    it("report an agent's parts and errors, and cancel its handler", async () => {
      const { start } = await modernClient(scope, gateway, ALICE)
      const { tasks, finish } = await modernClient(scope, other, ALICE)
      assert.partialDeepStrictEqual(await finish(await start('worker_count')), {
        result: { structuredContent: [1, 2] }
      })
      const failed = await finish(await start('worker_fail'))
      assert.partialDeepStrictEqual(failed, { status: 'completed', result: { isError: true } })
      const id = await start('worker_wait')
      await until('the call', () => calls.length === 1)
      await tasks.cancel(id)
      assert.equal((await tasks.get(id)).status, 'cancelled')
      await until('the abort', () => calls[0]!.signal.aborted)
    })

    for (const tool of ['modern_multi_input', 'legacy_ask']) {
      it(`relay the questions of ${tool} to clients of both revisions`, async () => {
        const modernId = await (await modernClient(scope, gateway, ALICE)).start(tool)
        assert.match(JSON.stringify(await (await modernClient(scope, other, ALICE)).finish(modernId)), /Ada/)
        const legacyId = await (await legacyClient(scope, urlOf(gateway), ALICE)).start(tool)
        assert.match(JSON.stringify(await (await legacyClient(scope, urlOf(other), ALICE)).result(legacyId)), /Ada/)
      })
    }

    it('leave it to a 2026 server whether a call is a task, and cancel its task', async () => {
      const { tasks, start } = await modernClient(scope, gateway, ALICE)
      const cancelled = async (): Promise<string> => JSON.stringify(await tasks.callTool({ name: 'modern_cancelled' }))
      assert.match(await cancelled(), /"kind":"result".*"text":"0"/)
      await tasks.cancel(await start('modern_slow_compute', { seconds: 600 }))
      await until('the cancellation', async () => (await cancelled()).includes('"text":"1"'))
      const legacy = await legacyClient(scope, urlOf(gateway), ALICE)
      assert.match(JSON.stringify(await legacy.result(await legacy.start('modern_test_tool_with_task'))), /Ada/)
      await assert.rejects(legacy.result(await legacy.start('modern_protocol_error_job')), /broken on purpose/)
    })

    it('stay on their host in a pool', async () => {
      const second = await scope.node({ bootstrap: host.multiaddrs, mcp: { servers: { legacy: servers.legacy } } })
      await until('the pool', () => [host, gateway, other].every((node) => node.agents('legacy').length === 2))
      const { start } = await modernClient(scope, gateway, ALICE)
      const { finish } = await modernClient(scope, other, ALICE)
      const ids = await Promise.all(Array.from({ length: 6 }, () => start('legacy_ask')))
      for (const task of await Promise.all(ids.map(finish))) assert.match(JSON.stringify(task), /Ada/)
      await second.stop()
      await until('one host', () => [host, gateway, other].every((node) => node.agents('legacy').length === 1))
    })

    it('refuse a plain call of a tool that requires a task', async () => {
      const { client } = await legacyClient(scope, urlOf(gateway), ALICE)
      await assert.rejects(client.callTool({ name: 'legacy_ask' }), { code: -32601 })
      const plain = await scope.client(gateway, undefined, ALICE)
      await assert.rejects(plain.callTool({ name: 'legacy_ask' }), { code: -32021 })
    })

    if (storage === 'local') {
      it("run the reference server's research query", async () => {
        await until('the server', () => gateway.agents('everything').length > 0)
        const { start, result } = await legacyClient(scope, urlOf(gateway), ALICE)
        const id = await start('everything_simulate-research-query', { topic: 'meshes' })
        assert.match(JSON.stringify(await result(id)), /Research Report: meshes/)
      })

      it('are served over stdio, with their questions', async () => {
        const [stdin, stdout] = [new PassThrough(), new PassThrough()]
        const cli = { env: {}, stdin, stdout, stderr: process.stderr, signal: new AbortController().signal }
        const exited = run(['mcp', 'serve', '--bootstrap', String(host.multiaddrs[0]), '--expose', 'legacy'], cli)
        // This transport is the SDK's line framing over any two streams.
        const { client, start, result } = await legacyClient(scope, new StdioServerTransport(stdout, stdin))
        await until('the tool', async () => (await client.listTools()).tools.length > 0)
        assert.match(JSON.stringify(await result(await start('legacy_ask'))), /Ada/)
        stdin.end()
        assert.equal(await exited, 0)
      })

      it('make room by deleting finished tasks, and refuse more running ones', async () => {
        const options = { bootstrap: host.multiaddrs, transports, limits: { messageBytes: 100_000 } }
        const small = await scope.node({ ...options, mcp: { expose: ['worker'] } })
        await until('the agent', () => small.agents('worker').length > 0)
        const { start, finish, tasks } = await modernClient(scope, small, ALICE)
        const large = { text: 'x'.repeat(90_000) }
        const finished = await start('worker_count', large)
        await finish(finished)
        for (let i = 0; i < 8; i++) await start('worker_wait', large)
        await assert.rejects(tasks.get(finished), { code: -32602 })
        await assert.rejects(start('worker_wait', large), /ERR_LIMIT/)
        await until('the calls', () => calls.length === 8)
        for (const { resolve } of calls) resolve('done')
      })

      it('end at their time to live', async () => {
        const { start, tasks } = await legacyClient(scope, urlOf(gateway), ALICE)
        const id = await start('worker_wait', {}, { ttl: 1_000 })
        await until('the expiry', () =>
          tasks.getTask(id).then(
            () => false,
            ({ code }) => code === -32602
          )
        )
      })
      return
    }

    it('outlive the gateway that accepted them, and fail once with their worker', async () => {
      const doomed = await scope.node({ bootstrap: host.multiaddrs })
      let starts = 0
      await doomed.agent('doomed', { handle: { wait: () => new Promise(() => starts++) } })
      const accepting = await startGateway()
      await until('the agent', () => accepting.agents('doomed').length > 0)
      const { start } = await modernClient(scope, accepting, ALICE)
      const [kept, lost] = [await start('worker_wait'), await start('doomed_wait')]
      await until('the calls', () => calls.length === 1 && starts === 1)
      await host.agent('doomed', { handle: { wait: () => starts++ } })
      await Promise.all([accepting.stop({ drain: false }), doomed.stop({ drain: false })])
      calls[0]!.resolve({ late: true })
      const { finish } = await modernClient(scope, other, ALICE)
      assert.partialDeepStrictEqual(await finish(kept), { result: { structuredContent: { late: true } } })
      assert.match(JSON.stringify(await finish(lost)), /ERR_WORKER_LOST/)
      assert.equal(starts, 1)
    })

    it("are hidden from other callers' lists of jobs", async () => {
      const list = async (token: string): Promise<unknown[]> => {
        const headers = { authorization: `Bearer ${token}` }
        const response = await fetch(new URL(`${REPLICATED_PREFIX}jobs`, other.endpoints[0]), { headers })
        return ((await response.json()) as { jobs: unknown[] }).jobs
      }
      await (await modernClient(scope, gateway, ALICE)).start('worker_count')
      assert.notDeepEqual(await list(ALICE), [])
      assert.deepEqual(await list(BOB), [])
    })
  })
}
