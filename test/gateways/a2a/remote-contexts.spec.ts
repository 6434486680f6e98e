import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { RpcClient, stateOf, TOKENS } from './kit.ts'

/** The callers may do nothing but call the agent. No rule binds the name "bob". */
const RULES = [
  { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
  { effect: 'allow', action: 'host', from: '*', to: 'partner' },
  { effect: 'allow', action: 'host', from: '*', to: 'alice' },
  { effect: 'allow', action: 'request', from: '*', to: 'partner' }
] as const

/** An agent that accepts only its own ids. With `isSticky`, each request without a cookie goes to a new replica. */
class Partner implements Disposable {
  url = ''
  isSticky = false
  readonly cancelled: string[] = []
  /** The tasks for the text "slow". They work until the test changes their status. */
  readonly slow: Payload[] = []
  /** The replica of each task and context. */
  readonly #replicas = new Map<string, string>()
  readonly #tasks = new Map<string, Payload>()
  readonly #server = createServer((request, response) => void this.#serve(request, response))

  async listen(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    this.url = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
    return this
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections()
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const supportedInterfaces = [{ url: this.url, protocolBinding: 'JSONRPC', protocolVersion: '1.0' }]
    if (request.method === 'GET') return response.end(JSON.stringify({ name: 'partner', supportedInterfaces }))
    const replica = this.isSticky ? (request.headers.cookie ?? `route=${randomUUID()}`) : ''
    if (this.isSticky) response.setHeader('set-cookie', replica)
    const { id: rpcId, method, params } = (await json(request)) as Payload
    const reply = (body: object): unknown => response.end(JSON.stringify({ jsonrpc: '2.0', id: rpcId, ...body }))
    const { taskId, contextId: given, referenceTaskIds = [], parts } = params.message ?? { taskId: params.id }
    if ([taskId, given, ...referenceTaskIds].some((id) => id && this.#replicas.get(id) !== replica)) {
      return reply({ error: { code: -32001, message: 'Unknown id' } })
    }
    if (method === 'CancelTask') this.cancelled.push(taskId)
    if (method !== 'SendMessage') return reply({ result: this.#tasks.get(taskId) })
    if (parts[0].text === 'fail') return response.writeHead(502).end()
    const [id, contextId] = [taskId ?? randomUUID(), given ?? randomUUID()]
    this.#replicas.set(id, replica).set(contextId, replica)
    const status = { state: parts[0].text === 'ask' ? 'TASK_STATE_INPUT_REQUIRED' : 'TASK_STATE_COMPLETED' }
    this.#tasks.set(id, { id, contextId, status, artifacts: [{ artifactId: 'a', parts: [{ text: contextId }] }] })
    if (parts[0].text === 'slow')
      this.slow.push(Object.assign(this.#tasks.get(id), { status: { state: 'TASK_STATE_WORKING' } }))
    return reply({ result: { task: { id, contextId, status: { state: 'TASK_STATE_WORKING' } } } })
  }
}

/** The remote context in which a task has completed. */
function remoteOf(task: Payload): string {
  assert.equal(task.status && stateOf(task), 'COMPLETED', JSON.stringify(task))
  return task.artifacts[0].parts[0].text
}

for (const tasks of ['local', 'replicated'] as const) {
  describe(`the remote context of ${tasks} A2A tasks${tasks === 'local' ? '' : ' [slow]'}`, function () {
    this.timeout(120_000)
    const scope = new AsyncDisposableStack()
    const gateways: Node[] = []
    let relays: Node[] = []
    let partner: Partner
    let seed: Node
    const rules: NodeOptions = tasks === 'local' ? {} : { authority: RULES }
    const start = async (options: NodeOptions): Promise<Node> =>
      scope.adopt(await createNode({ bootstrap: seed?.multiaddrs ?? [], ...rules, ...options }), (node) =>
        node.stop({ drain: false })
      )
    const at = (index: number, token?: string) => new RpcClient(`${gateways[index]!.endpoints[0]}/a2a/partner`, token)

    async function replaceRelays(count: number): Promise<void> {
      await Promise.all(relays.map((relay) => relay.stop({ timeout: 500 })))
      await until('the withdrawal', () => gateways.every((node) => node.agents('partner').length === 0))
      relays = await Promise.all(
        Array.from({ length: count }, () => start({ a2a: { agents: { partner: partner.url } } }))
      )
      await until('the relays', () => gateways.every((node) => node.agents('partner').length === count))
    }

    before(async () => {
      partner = scope.use(await new Partner().listen())
      const dataDir = scope.use(await temporaryFolder()).path
      seed = await start(tasks === 'local' ? {} : { dataDir, controlPlane: { expect: 1 } })
      const options = {
        transports: { http2: { listen: '127.0.0.1:0', tokens: TOKENS } },
        a2a: { expose: ['partner'], tasks }
      }
      gateways.push(await start(options), await start(options))
      if (tasks === 'replicated') await Promise.all(gateways.map((node) => node.jobs.counts({ timeout: 60_000 })))
      await replaceRelays(2)
    })
    after(() => scope.disposeAsync())

    if (tasks === 'replicated') {
      it('has its running task followed by the next relay, without a second message or a cancellation', async () => {
        const { id } = await at(0).send('slow', {}, { returnImmediately: true })
        await until('the remote task', () => partner.slow.length > 0)
        for (const _ of [1, 2]) await replaceRelays(2)
        partner.slow[0].status = { state: 'TASK_STATE_COMPLETED' }
        await until('the end', async () => stateOf(await at(1).call('GetTask', { id })) !== 'WORKING')
        assert.equal(remoteOf(await at(1).call('GetTask', { id })), partner.slow[0].contextId)
        assert.deepEqual([partner.slow.length, partner.cancelled], [1, []])
      })
    }

    it('is the same at every gateway and relay, and outlives the relays', async () => {
      const conversations = []
      for (const chosen of [undefined, 'chosen']) {
        const first = await at(0).send('hi', { contextId: chosen })
        const fields = { contextId: first.contextId, referenceTaskIds: [first.id] }
        for (const index of [1, 0, 1]) assert.equal(remoteOf(await at(index).send('more', fields)), remoteOf(first))
        conversations.push({ first, asked: await at(1).send('ask', fields) })
      }
      await replaceRelays(2)
      for (const { first, asked } of conversations) {
        const fields = { contextId: first.contextId }
        const other = at(tasks === 'local' ? 1 : 0)
        assert.equal(remoteOf(await other.send('more', { ...fields, referenceTaskIds: [asked.id] })), remoteOf(first))
        assert.equal(remoteOf(await other.send('answer', { taskId: asked.id })), remoteOf(first))
        for (const index of [0, 1]) assert.equal(remoteOf(await at(index).send('more', fields)), remoteOf(first))
      }
    })

    it('is opened once by concurrent messages, also after a failed one', async () => {
      const failed = await at(0).send('fail')
      assert.equal(stateOf(failed), 'FAILED')
      await at(1).send('fail', { contextId: 'busy' })
      for (const contextId of [failed.contextId, 'busy']) {
        const all = await Promise.all([0, 1, 0, 1].map((index) => at(index).send('hi', { contextId })))
        assert.equal(new Set(all.map(remoteOf)).size, 1)
      }
      const listed = await at(0).call('ListTasks', { contextId: 'busy' })
      assert.equal(listed.totalSize, tasks === 'local' ? 2 : 5)
      if (tasks === 'replicated') assert.deepEqual(await Array.fromAsync(seed.jobs.list({ state: 'scheduled' })), [])
    })

    it('belongs to one caller', async () => {
      const namesake = await gateways[0]!.agent('alice')
      for (const chosen of [undefined, 'shared']) {
        const first = await at(0).send('hi', { contextId: chosen })
        const { contextId } = first
        const second = await at(0, TOKENS.bob).send('hi', { contextId })
        const third = await namesake.request('partner', 'hi', { subject: contextId, key: contextId })
        assert.equal(new Set([remoteOf(first), remoteOf(second), third.data]).size, 3)
      }
    })

    it('is not shared with a namesake at another gateway that the rules do not bind', async () => {
      for (const chosen of [undefined, 'unbound']) {
        const first = await at(0, TOKENS.bob).send('hi', { contextId: chosen })
        const second = await at(1, TOKENS.bob).send('hi', { contextId: first.contextId })
        assert.equal(remoteOf(second) === remoteOf(first), rules.authority === undefined)
      }
    })

    it("keeps its replica by the balancer's cookie", async () => {
      await replaceRelays(1)
      partner.isSticky = true
      const asked = await Promise.all([at(0).send('ask'), at(0).send('ask'), at(0, TOKENS.bob).send('ask')])
      const done = await at(0).send('answer', { taskId: asked[0].id })
      assert.equal(remoteOf(await at(1).send('more', { contextId: done.contextId })), remoteOf(done))
      await at(0).call('CancelTask', { id: asked[1].id })
      assert.equal(partner.cancelled.length, 1)
      const caller = await seed.agent('caller')
      await Promise.all([caller.request('partner', 'a'), caller.request('partner', 'b')])
    })
  })
}
