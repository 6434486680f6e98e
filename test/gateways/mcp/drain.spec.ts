import assert from 'node:assert/strict'
import { until } from '../../kit/until.ts'
import { HTTP, Scope, toolNames } from './kit.ts'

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

    // The drain's timeout is far above that of the test.
    const stopped = node.stop({ drain: true, timeout: 3_600_000 })
    await until('the drain', async () => (await fetch(new URL('/healthz', node.endpoints[0]))).status === 503)
    reply.resolve('done')
    assert.deepEqual((await call).content, [{ type: 'text', text: 'done' }])
    await stopped
  })
})
