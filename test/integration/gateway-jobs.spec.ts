// biome-ignore-all lint/suspicious/noDuplicateTestHooks: the rule does not take `needs().describe` for a suite
import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Agent, type Context, createNode, type Message, type Node } from '../../src/index.ts'
import { type Beam, startBeam } from '../kit/beam.ts'
import { type Answer, Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const LONG_WAIT = { type: 'work', timeout: 60_000 }
const storage = new AsyncLocalStorage<string>()

/** An agent whose jobs ignore their signal and run until the test calls `finish`. */
class Worker {
  readonly runs: { data: unknown; signal: AbortSignal; store: string | undefined }[] = []
  readonly #finished = Promise.withResolvers<void>()
  readonly finish = this.#finished.resolve

  register(node: Node, concurrency = 1): Promise<Agent> {
    const work = async ({ data }: Message, { signal }: Context): Promise<unknown> => {
      this.runs.push({ data, signal, store: storage.getStore() })
      if (data === 'throw') throw new Error('out of tokens')
      await this.#finished.promise
      return data
    }
    return node.agent('worker', { receive: [work, { concurrency }], handle: { work: [work, { concurrency }] } })
  }

  async started(count: number): Promise<void> {
    await until(`${count} jobs to start`, () => this.runs.length >= count)
  }
}

async function nextFailureStack(node: Node): Promise<string> {
  for await (const event of node.events()) if (event.kind === 'handler-failed') return (event.error as Error).stack!
  throw new Error('The node stopped without a handler-failed event.')
}

describe('long jobs through the gateways [slow]', () => {
  let nodes: Node[]
  let gateway: Node
  let worker: Worker

  beforeEach(() => {
    nodes = []
    worker = new Worker()
  })
  afterEach(async () => {
    worker.finish()
    await Promise.all([gateway, ...nodes].map((node) => node.stop({ drain: false })))
  })

  async function joinMesh(): Promise<Node> {
    const node = await createNode({ bootstrap: gateway.multiaddrs.map(String) })
    nodes.push(node)
    await node.ready()
    return node
  }

  needs('openssl').describe('HTTP/2', () => {
    let client: Client
    let ca: string

    beforeEach(async () => {
      const { node, url, trust } = await http2Node()
      gateway = node
      ca = trust.ca
      client = new Client(url, ca)
    })
    afterEach(() => client[Symbol.dispose]())

    function post(resource: string, data: string): Promise<Answer> {
      const headers = { ...EVENT, 'ce-id': data, 'ce-type': 'work', 'content-type': 'application/json' }
      const wait = resource === 'messages' ? {} : { prefer: 'wait=60' }
      return client.post(`/agents/worker/${resource}`, { ...headers, ...wait }, JSON.stringify(data))
    }

    /** An agent in another mesh, which reaches the worker through the gateway. */
    async function foreignCaller(): Promise<Agent> {
      const node = await createNode({ transports: { http2: { ca, peers: { [gateway.endpoints[0]!]: {} } } } })
      nodes.push(node)
      await until('the worker to be listed', () => node.agents('worker').length > 0)
      return node.agent('caller')
    }

    it('runs slow messages once with default options, from a client and from another mesh', async () => {
      await worker.register(gateway, 8)
      const caller = await foreignCaller()
      const ends = Promise.all([post('messages', 'client'), caller.send('worker', 'mesh', { type: 'work' })])
      await worker.started(2)
      await sleep(6_500)
      assert.deepEqual(
        worker.runs.map(({ signal }) => signal.aborted),
        [false, false]
      )
      worker.finish()
      const [answer, receipt] = await ends
      assert.deepEqual([answer.status, receipt.status, receipt.attempts], [202, 'delivered', 1])
    })

    it('keeps an explicit attempt timeout across meshes', async () => {
      await worker.register(gateway)
      const caller = await foreignCaller()
      await assert.rejects(caller.send('worker', 1, { type: 'work', guarantee: { timeout: 1_000, maxRetries: 0 } }))
      await until('the handler to be aborted', () => worker.runs[0]?.signal.aborted === true)
    })

    it('gives waiting requests to a worker that joins', async () => {
      await worker.register(gateway)
      const answers = Promise.all([post('requests', 'a'), post('requests', 'b')])
      await worker.started(1)
      await worker.register(await joinMesh())
      await worker.started(2)
      worker.finish()
      assert.deepEqual(
        (await answers).map(({ body }) => body),
        ['"a"', '"b"']
      )
    })

    it('starts no cancelled request and holds the slot of the running one', async () => {
      await worker.register(gateway)
      const caller = await foreignCaller()
      const controller = new AbortController()
      const options = { ...LONG_WAIT, signal: controller.signal }
      const ends = Promise.allSettled([1, 2, 3, 4].map((job) => caller.request('worker', job, options)))
      await worker.started(1)
      controller.abort()
      await ends
      await until('the handler to be aborted', () => worker.runs[0]!.signal.aborted)
      const next = caller.request('worker', 'next', LONG_WAIT)
      await sleep(200)
      assert.equal(worker.runs.length, 1)
      worker.finish()
      await next
      assert.deepEqual(
        worker.runs.slice(1).map(({ data }) => data),
        ['next']
      )
    })

    for (const where of ['the same', 'another']) {
      it(`drains calls to a worker on ${where} node and refuses new calls`, async () => {
        await worker.register(where === 'another' ? await joinMesh() : gateway, 8)
        const answers = Promise.all(['requests', 'streams', 'messages'].map((resource) => post(resource, resource)))
        await worker.started(3)
        const stopped = gateway.stop({ timeout: 60_000 })
        assert.equal((await post('requests', 'late')).status, 503)
        assert.equal((await client.get('/healthz')).status, 503)
        assert.deepEqual(JSON.parse((await client.get('/agents')).body).agents, [])
        worker.finish()
        assert.deepEqual(
          (await answers).map(({ status }) => status),
          [200, 200, 202]
        )
        await stopped
        assert.equal(worker.runs.length, 3)
      })
    }

    for (const side of ['calling', 'serving']) {
      it(`finishes calls between meshes when the ${side} node drains`, async () => {
        await worker.register(gateway)
        const caller = await foreignCaller()
        const ends = Promise.all([caller.request('worker', 1, LONG_WAIT), caller.send('worker', 2, { type: 'work' })])
        await worker.started(2)
        const stopped = (side === 'calling' ? nodes[0]! : gateway).stop({ timeout: 60_000 })
        await sleep(1_200)
        worker.finish()
        const [reply, receipt] = await ends
        assert.deepEqual([reply.data, receipt.status, receipt.attempts], [1, 'delivered', 1])
        await stopped
      })
    }

    it('reports a stack on the node and keeps it out of the response', async () => {
      await worker.register(gateway)
      const [stack, answer] = await Promise.all([nextFailureStack(gateway), post('requests', 'throw')])
      assert.match(stack, /out of tokens\n\s+at /)
      assert.equal(JSON.parse(answer.body).detail, 'out of tokens')
      assert.doesNotMatch(answer.body, / at /)
    })

    it("runs a request outside the async context of the slot's previous caller", async () => {
      const agent = await worker.register(gateway)
      const local = storage.run('tenant', () => agent.request('worker', 'local', LONG_WAIT))
      const answer = post('requests', 'http')
      await sleep(200)
      worker.finish()
      await Promise.all([local, answer])
      assert.deepEqual([worker.runs[1]!.data, worker.runs[1]!.store], ['http', undefined])
    })
  })

  needs('erl', 'epmd').describe('Erlang', () => {
    let mapper: Awaited<ReturnType<typeof startPortMapper>>
    let beam: Beam
    let name: string
    let serial = 0

    before(async () => {
      mapper = await startPortMapper()
      beam = await startBeam(['-name', 'shop@127.0.0.1', '-setcookie', 'secret'], mapper.env)
    })
    after(async () => {
      await beam?.kill()
      await mapper?.[Symbol.asyncDispose]()
    })
    beforeEach(async () => {
      name = `jobs${serial++}@127.0.0.1`
      gateway = await createNode({ transports: { erlang: { name, cookie: 'secret', epmdPort: mapper.port } } })
    })

    const call = (term: string, timeout = 60_000): Promise<unknown> =>
      beam.run(`gen_server:call({worker, '${name}'}, {work, ${term}}, ${timeout})`)

    for (const drained of ['gateway', 'worker']) {
      it(`answers a call in flight when the ${drained} node drains`, async () => {
        const other = await joinMesh()
        await worker.register(other)
        const reply = call('7')
        await worker.started(1)
        const stopped = (drained === 'gateway' ? gateway : other).stop({ timeout: 60_000 })
        await sleep(500)
        worker.finish()
        assert.equal(await reply, 7)
        await stopped
      })
    }

    it('starts no timed-out call and holds the slot of the running one', async () => {
      await worker.register(gateway)
      // Erlang does not cancel a call that times out while it is still connecting.
      await beam.run(`net_adm:ping('${name}')`)
      // On a busy machine, all three can time out before the first starts.
      await until('a job to start', async () => {
        await Promise.all(['1', '2', '3'].map((job) => assert.rejects(call(job, 1_500))))
        return worker.runs.length > 0
      })
      const next = call('4')
      await until('the handler to be aborted', () => worker.runs[0]?.signal.aborted === true)
      await sleep(200)
      assert.equal(worker.runs.length, 1)
      worker.finish()
      assert.equal(await next, 4)
      assert.equal(worker.runs.length, 2)
    })

    it('finishes a request to a slow Erlang process when the node drains', async () => {
      await beam.run(`net_adm:ping('${name}'), register(slow, spawn(fun() ->
        receive {'$gen_call', From, _} -> timer:sleep(500), gen_server:reply(From, 7) end end))`)
      const caller = await gateway.agent('caller')
      const reply = caller.request({ name: 'slow', peer: 'shop@127.0.0.1' }, 1, LONG_WAIT)
      const [{ data }] = await Promise.all([reply, gateway.stop({ timeout: 60_000 })])
      assert.equal(data, 7)
    })

    it('reports a stack on the node', async () => {
      await worker.register(gateway)
      const [stack] = await Promise.all([nextFailureStack(gateway), call('<<"throw">>')])
      assert.match(stack, /out of tokens\n\s+at /)
    })
  })
})
