import assert from 'node:assert/strict'
import type { Node } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, Scope, toolNames } from './kit.ts'
import { connect, GATEWAY, STATEFUL } from './relay/kit.ts'

/** Far above the timeout of a test. */
const DRAIN = { drain: true, timeout: 3_600_000 }

const untilDraining = (node: Node): Promise<void> =>
  until('the drain', async () => (await fetch(new URL('/healthz', node.endpoints[0]))).status === 503)

describe('a draining MCP gateway', () => {
  it('waits for a call, but not for a notification stream', async () => {
    await using scope = new Scope()
    const node = await scope.node({ transports: HTTP, mcp: { expose: ['slow'] } })
    const reply = Promise.withResolvers<string>()
    let hasStarted = false
    const work = (): Promise<string> => {
      hasStarted = true
      return reply.promise
    }
    await node.agent('slow', { handle: { work } })
    const client = await scope.client(node)
    assert.deepEqual(await toolNames(client), ['slow_work'])
    await client.listen({ toolsListChanged: true })
    const call = client.callTool({ name: 'slow_work', arguments: {} })
    await until('the handler', () => hasStarted)

    const stopped = node.stop(DRAIN)
    await untilDraining(node)
    await assert.rejects(client.callTool({ name: 'slow_work', arguments: {} }), /draining/)
    reply.resolve('done')
    assert.deepEqual((await call).content, [{ type: 'text', text: 'done' }])
    await stopped
  })

  it("takes a 2025 client's answer to a question", async () => {
    await using scope = new Scope()
    const gateway = await scope.node(GATEWAY)
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { s: STATEFUL } } })
    await until('the host', () => gateway.agents('s').length === 1)
    const ada = await connect(scope, gateway, 'ada')
    let stopped: Promise<void> | undefined
    ada.beforeAnswer = () => {
      stopped = gateway.stop(DRAIN)
      return untilDraining(gateway)
    }
    assert.deepEqual(await ada.call('ask', { message: 'late' }), { by: 'ada', to: 'late' })
    await stopped
  })
})
