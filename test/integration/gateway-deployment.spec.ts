import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { SendMessageRequest, type Task, TaskState } from '@a2a-js/sdk'
import { ClientFactory } from '@a2a-js/sdk/client'
import { Scope } from '../gateways/mcp/kit.ts'
import { legacyClient } from '../gateways/mcp/tasks/kit.ts'
import { roundRobin } from '../kit/balancer.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { hostProcess } from '../kit/host-process.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'

type Script = typeof import('../kit/gateway-script.ts')

const SCRIPT = new URL('../kit/gateway-script.ts', import.meta.url)
const PYTHON = join(ROOT, 'examples/python')
const TASKS = { expose: ['model'], tasks: 'replicated' } as const
const PATIENCE_MS = 60_000

/** Each job stays in its step until a line on the standard input names it. */
const WORKER = `
import collections, sys, threading
import hosting

gates = collections.defaultdict(threading.Event)

def listen():
    for line in sys.stdin:
        gates[line.strip()].set()

def write(data, job):
    def model(_key):
        gate = gates[data]
        sys.stdout.write(data + "\\n")
        sys.stdout.flush()
        gate.wait()
        return data.upper()

    yield "Dear "
    yield job.step("model", model)

def ask(data, job):
    yield from write(data if isinstance(data, str) else data["text"], job)

threading.Thread(target=listen, daemon=True).start()
hosting.host("model", {"ask": ask}, concurrency=3)
`

needs('python3').describe('two gateways behind a round-robin proxy [slow]', function () {
  this.timeout(180_000)

  async function deployment(scope: Scope) {
    const { path } = scope.use(await temporaryFolder())
    const voter = await scope.node({ dataDir: path, controlPlane: { expect: 1 } })
    const proxy = scope.use(await roundRobin())
    const start = async () => {
      const transports = { http2: { listen: '127.0.0.1:0' } }
      const options = { bootstrap: voter.multiaddrs.map(String), transports, mcp: TASKS, a2a: TASKS }
      const host = scope.use(await hostProcess<Script>(SCRIPT, options))
      const url = await host.call('url')
      proxy.add(url)
      return { host, url }
    }
    const python = (...args: string[]) => {
      const env = { ...process.env, MESH_URL: proxy.url }
      const child = spawn('python3', ['-B', ...args], { env, cwd: PYTHON, stdio: ['pipe', 'pipe', 'inherit'] })
      const lines: string[] = []
      scope.defer(() => void child.kill('SIGKILL'))
      createInterface(child.stdout).on('line', (line) => lines.push(line))
      return { child, lines }
    }
    const gateways = await Promise.all([start(), start()])
    return { voter, front: await voter.agent('front'), proxy, gateways, start, python }
  }

  it('are replaced in turn while MCP and A2A clients and an HTTP worker are busy, and all work runs once', async () => {
    await using scope = new Scope()
    const { voter, front, proxy, gateways, start, python } = await deployment(scope)
    const worker = python('-c', WORKER)
    await until('the worker', () => voter.agents('model').length === 2, PATIENCE_MS)
    const mcp = await legacyClient(scope, new URL('/mcp', proxy.url))
    const a2a = await new ClientFactory().createFromUrl(`${proxy.url}/a2a/model/`)
    const tools = (await mcp.client.listTools()).tools.map(({ name }) => name)
    assert.deepEqual(tools, ['model_ask'])

    const clients = {
      async mcp(text: string) {
        const id = await mcp.start('model_ask', { text })
        await until('the MCP task', async () => (await mcp.tasks.getTask(id)).status !== 'working', PATIENCE_MS)
        return ((await mcp.result(id)).structuredContent!.result as string[]).join('')
      },
      async a2a(text: string) {
        const message = { messageId: text, role: 'ROLE_USER', parts: [{ text }] }
        const request = SendMessageRequest.fromJSON({ message, configuration: { returnImmediately: true } })
        let task = (await a2a.sendMessage(request)) as Task
        const hasEnded = async () => {
          task = await a2a.getTask({ id: task.id, tenant: '' })
          return ![TaskState.TASK_STATE_SUBMITTED, TaskState.TASK_STATE_WORKING].includes(task.status!.state)
        }
        await until('the A2A task', hasEnded, PATIENCE_MS)
        assert.equal(task.status!.state, TaskState.TASK_STATE_COMPLETED)
        return task.artifacts.flatMap(({ parts }) => parts.map(({ content }) => content!.value)).join('')
      },
      async job(text: string) {
        await front.send('model', text, { type: 'ask', id: text, durable: 'replicated' })
        const updates = await Array.fromAsync(voter.jobs.watch('model', text))
        return updates.map((update) => (update.kind === 'progress' ? update.progress : '')).join('')
      }
    }
    const expected: string[] = []
    // The jobs of the first round outlive both of the gateways that can have leased them.
    for (const [round, replaced] of [gateways, []].entries()) {
      const names = Object.keys(clients).map((kind) => `${kind}-${round}`)
      const results = Promise.all(Object.values(clients).map((run, i) => run(names[i]!)))
      expected.push(...names)
      const deploy = async () => {
        await until('the steps', () => worker.lines.length === expected.length, PATIENCE_MS)
        for (const old of replaced) {
          await start()
          await proxy.remove(old.url)
          await old.host.call('stop', 1_000)
          await old.host.kill()
        }
        worker.child.stdin.write(names.map((name) => `${name}\n`).join(''))
      }
      const [texts] = await Promise.all([results, deploy()])
      assert.deepEqual(
        texts,
        names.map((name) => `Dear ${name.toUpperCase()}`)
      )
    }
    assert.deepEqual(worker.lines.toSorted(), expected.toSorted())
    const jobs = await Array.fromAsync(voter.jobs.list())
    assert.deepEqual(
      jobs.map(({ state, attempts }) => [state, attempts]),
      expected.map(() => ['succeeded', 1])
    )
    assert.equal(proxy.served.size, 4)
  })

  for (const [fault, state] of [
    ['kill', 'killed'],
    ['freeze', 'frozen']
  ] as const) {
    it(`are ${state} while the Python example runs a step, and the step is paid for once`, async () => {
      await using scope = new Scope()
      const { voter, front, proxy, gateways, start, python } = await deployment(scope)
      const worker = python('worker.py')
      await front.send('writer', { name: 'Ada', seconds: 2 }, { type: 'letter', id: 'letter', durable: 'replicated' })
      await until('the step', () => worker.lines.length > 0, PATIENCE_MS)
      await Promise.all(gateways.map(({ host }) => host[fault]()))
      await Promise.all([start(), start()])
      // Killed gateways stay among the proxy's backends.
      if (fault === 'freeze') for (const { url } of gateways) void proxy.remove(url)
      assert.equal(await voter.jobs.result('writer', 'letter'), 'Hello, Ada. Thank you for your order.')
      const { history } = (await voter.jobs.get('writer', 'letter'))!
      assert.deepEqual(
        [worker.lines, history!.map(({ outcome }) => outcome)],
        [['drafting for Ada'], ['postponed', 'succeeded']]
      )
      worker.child.kill('SIGTERM')
      assert.deepEqual(await once(worker.child, 'exit'), [0, null])
    })
  }
})
