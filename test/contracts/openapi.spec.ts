import assert from 'node:assert/strict'
import { z } from 'zod'
import { createNode, defineAgent } from '../../src/index.ts'

describe('contracts over HTTP', () => {
  it('appear in /openapi.json as far as the caller may use them, and refuse invalid data with 400 [fast]', async () => {
    await using node = await createNode({
      transports: { http2: { listen: '127.0.0.1:0' } },
      authority: [{ effect: 'allow', action: 'request', from: 'anonymous', to: 'forest', type: 'plant' }]
    })
    const tree: z.ZodType = z.object({ children: z.array(z.lazy(() => tree)) })
    const forest = defineAgent({ name: 'forest', requests: { plant: { input: tree }, burn: {} } })
    await node.agent(forest, { handle: { plant: () => 1, burn: () => 2 } })
    const { paths, components } = JSON.parse(await (await fetch(`${node.endpoints[0]}/openapi.json`)).text())
    const path = '/agents/forest/requests/plant'
    assert.deepEqual(
      Object.keys(paths).filter((each) => each.includes('forest')),
      [path]
    )
    const { $ref } = paths[path].post.requestBody.content['application/json'].schema
    assert.deepEqual(components.schemas[$ref.split('/').at(-1)].properties.children.items, { $ref })
    const post = (body: string) =>
      fetch(node.endpoints[0] + path, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
    assert.equal(await (await post('{"children":[]}')).json(), 1)
    const refused = await post('{"children":[1]}')
    assert.equal(refused.status, 400)
    assert.match(await refused.text(), /\$\.children\[0\]/)
  })
})
