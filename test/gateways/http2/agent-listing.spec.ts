import assert from 'node:assert/strict'
import { plainNode } from '../../kit/plain-http.ts'

describe('GET /agents', () => {
  it('describes the agents of a query, and checks its parameters only then', async () => {
    await using gateway = await plainNode({}, { logger: false })
    for (const name of ['greeter', 'other']) await gateway.node.agent(name, { handle: { greet: () => 'hello' } })
    const get = async (query: string) => JSON.parse(await (await fetch(`${gateway.url}/agents?${query}`)).text())

    const { agents, descriptions } = await get('describe=true&name=greeter&name=nobody&type=greet')
    assert.deepEqual([agents, descriptions], [['greeter'], await gateway.node.discover({ name: 'greeter' })])
    assert.equal((await get('describe=true&tags=a')).code, 'ERR_USAGE')
    const names = await get('tags=a&name=')
    assert.deepEqual([names.agents, names.descriptions], [['greeter', 'other'], undefined])
  })
})
