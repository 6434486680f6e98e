import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { messageOf, RpcClient, TOKENS } from '../gateways/a2a/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'

describe('the budget of replicated tasks', () => {
  it('evicts old tasks before the output of a new one, and does not repeat an evicted one', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode({
      logger: false,
      dataDir: folder.path,
      controlPlane: { expect: 1 },
      limits: { finishedJobBytes: 32_768 },
      transports: { http2: { listen: '127.0.0.1:0', tokens: TOKENS } },
      a2a: { expose: ['desk'], tasks: 'replicated' }
    })
    let runs = 0
    await node.agent('desk', { handle: { work: ({ data }) => ++runs && 'x'.repeat(Number(data)) } })
    const client = new RpcClient(`${node.endpoints[0]}/a2a/desk`)
    const skill = { metadata: { skill: 'work' } }
    const first = messageOf('1', skill)
    const send = async (message) => (await client.post('SendMessage', message)).json()
    const { id } = (await send(first)).result.task
    for (let i = 0; i < 16; i++) await client.send('1', skill)
    assert.equal((await client.send('20000', skill)).artifacts[0].parts[0].text.length, 20_000)
    assert.match((await (await client.post('GetTask', { id })).json()).error.message, /not found/)
    assert.match((await send(first)).error.message, /already accepted.*new messageId/)
    assert.equal(runs, 18)
  })
})
