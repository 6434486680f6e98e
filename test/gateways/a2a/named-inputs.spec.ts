import assert from 'node:assert/strict'
import { z } from 'zod'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import { createNode, defineAgent, type Message } from '../../../src/index.ts'
import { RpcClient, stateOf, TOKENS } from './kit.ts'

describe('an A2A skill whose input is a named object', () => {
  it('asks for JSON and takes it as text, like any other object', async () => {
    const transports = { http2: { listen: '127.0.0.1:0', tokens: TOKENS } }
    await using node = await createNode({ logger: false, transports, a2a: { expose: ['users'] } })
    const user = z.object({ name: z.string() })
    const requests = {
      plain: { input: user },
      named: { input: user.meta({ id: 'Member' }) },
      text: { input: z.string().meta({ id: 'Note' }) }
    }
    const received: unknown[] = []
    const keep = ({ data }: Message): number => received.push(data)
    await node.agent(defineAgent({ name: 'users', requests }), { handle: { plain: keep, named: keep, text: keep } })
    const url = `${node.endpoints[0]}/a2a/users`
    const headers = { authorization: `Bearer ${TOKENS.alice}`, 'a2a-version': '1.0' }
    const card = (await (await fetch(`${url}/.well-known/agent-card.json`, { headers })).json()) as Payload
    const modes = Object.fromEntries(card.skills.map(({ id, inputModes = [] }: Payload) => [id, inputModes]))
    assert.deepEqual(modes, { plain: ['application/json'], named: ['application/json'], text: [] })
    for (const skill of Object.keys(requests))
      assert.equal(stateOf(await new RpcClient(url).send('{"name":"Ada"}', { metadata: { skill } })), 'COMPLETED')
    assert.deepEqual(received, [{ name: 'Ada' }, { name: 'Ada' }, '{"name":"Ada"}'])
  })
})
