import assert from 'node:assert/strict'
import { defineAgent } from '../../../src/index.ts'
import { RpcClient } from '../a2a/kit.ts'
import { Scope } from '../mcp/kit.ts'
import { startGateways } from './kit.ts'

describe("the unread notifications of a task's job [slow]", function () {
  this.timeout(120_000)
  const scope = new Scope()
  after(() => scope.disposeAsync())

  it("are withheld from the task's client, like the values of its steps", async () => {
    const { replicated: node } = await startGateways(scope)
    let id = ''
    async function* write(): AsyncGenerator<string> {
      id = (await Array.fromAsync(node.jobs.list()))[0]!.id
      yield await node.jobs.notify('author', id, 'review', 'internal')
    }
    await node.agent(defineAgent({ name: 'author', streams: { write: {} } }), { handle: { write } })
    await new RpcClient(`${node.endpoints[0]}/a2a/author`, '').send('cats')
    const url = `${node.endpoints[0]}/replicated/jobs/author/${encodeURIComponent(id)}?steps=true&data=true`
    const { unreadNotifications, unread } = JSON.parse(await (await fetch(url)).text())
    assert.deepEqual([unreadNotifications, unread], [1, undefined])
    assert.equal((await node.jobs.get('author', id, { steps: true }))!.unread![0]!.data, 'internal')
  })
})
