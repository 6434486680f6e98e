import assert from 'node:assert/strict'
import type { Client } from '@modelcontextprotocol/client'
import { formatHandle, parseHandle } from '../../../../src/gateways/mcp/relay/frames.ts'
import type { Node } from '../../../../src/index.ts'
import { until } from '../../../kit/until.ts'
import { Scope, toolNames } from '../kit.ts'
import { connect, GATEWAY, STATEFUL, type User } from './kit.ts'

const URI = 'value://null'
const QUALIFIED_URI = `mesh://phoenix-mesh/s/${URI}`

async function read(client: Client, uri: string): Promise<unknown> {
  const [content] = (await client.readResource({ uri })).contents
  assert.equal(content!.uri, uri)
  return JSON.parse((content as { text: string }).text)
}

/** Each request makes the server ask one question, and resolves with the answer that the server got. */
const REQUESTS: Record<string, { question: string; send(user: User): Promise<unknown> }> = {
  'a tool call': { question: 'late', send: (user) => user.call('ask', { message: 'late' }) },
  'a prompt': {
    question: 'ask',
    send: async ({ client }) => JSON.parse((await client.getPrompt({ name: 's_ask' })).description!)
  },
  'a read': { question: URI, send: ({ client }) => read(client, URI) },
  'a read of a qualified URI': { question: URI, send: ({ client }) => read(client, QUALIFIED_URI) }
}

describe('the draining host of an MCP server [slow]', () => {
  let scope: Scope
  let gateway: Node
  let host: Node
  let stopped: Promise<void> | undefined

  /** A gateway's catalog follows the withdrawal with a delay. A person answers long after that. */
  async function drainHost({ client }: User): Promise<void> {
    stopped = host.stop({ timeout: 120_000 })
    await until('the withdrawal', async () => !(await toolNames(client)).includes('s_ask'))
  }

  beforeEach(async () => {
    scope = new Scope()
    gateway = await scope.node(GATEWAY)
    host = await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { s: STATEFUL } } })
    await until('the host', () => gateway.agents('s').length === 1)
  })
  afterEach(() => scope.disposeAsync())

  for (const modern of [false, true]) {
    for (const [name, { question, send }] of Object.entries(REQUESTS)) {
      it(`finishes ${name} whose ${modern ? 2026 : 2025} client answers after the withdrawal`, async () => {
        const ada = await connect(scope, gateway, 'ada', modern)
        ada.beforeAnswer = () => drainHost(ada)
        assert.deepEqual(await send(ada), { by: 'ada', to: question })
        await stopped
      })
    }

    it(`takes a ${modern ? 2026 : 2025} client's answer at a gateway that started after the withdrawal`, async () => {
      const gateways = [gateway]
      const ada = await connect(scope, gateways, 'ada', modern)
      ada.beforeAnswer = async () => {
        await drainHost(ada)
        const next = await scope.node({ ...GATEWAY, bootstrap: [...gateway.multiaddrs, ...host.multiaddrs] })
        await until('the draining host', () => next.peers().some(({ peerId }) => peerId === String(host.peerId)))
        gateways[0] = next
      }
      assert.deepEqual(await ada.call('ask', { message: 'late' }), { by: 'ada', to: 'late' })
      await stopped
    })
  }

  describe('with a parked call', () => {
    let ada: User
    let state: string
    const call = ({ client }: User, requestState?: string, name = 's_ask') => {
      const answer = { action: 'accept', content: { to: 'late' } }
      const params = { name, arguments: { message: 'late' }, ...(requestState && { inputResponses: { 1: answer } }) }
      return client.callTool({ ...params, requestState } as never, { allowInputRequired: true })
    }

    beforeEach(async () => {
      ada = await connect(scope, gateway, 'ada', true)
      state = (await call(ada)).requestState as string
    })

    it('continues it only for its caller, with its state and at a gateway that exposes the server', async () => {
      await drainHost(ada)
      const closed = await scope.node({ ...GATEWAY, mcp: { expose: ['other'] }, bootstrap: host.multiaddrs })
      const handle = parseHandle(state)!
      await assert.rejects(call(await connect(scope, closed, 'ada', true), state), /Unknown tool/)
      await assert.rejects(call(await connect(scope, gateway, 'bob', true), state), /requestState is invalid/)
      await assert.rejects(call(ada, `${state}0`), /requestState is invalid/)
      const otherTool = formatHandle({ ...handle, type: 'crash' }) + handle.rest
      await assert.rejects(call(ada, otherTool, 's_crash'), /requestState is invalid/)
      await assert.rejects(call(ada, formatHandle({ ...handle, id: '' })), /Unknown tool/)
      assert.deepEqual((await call(ada, state)).structuredContent, { to: 'late' })
      await stopped
    })

    it('fails it if the answer comes after the host has stopped', async () => {
      await host.stop({ timeout: 100 })
      await until('the departure', async () => gateway.peers().length + (await toolNames(ada.client)).length === 0)
      const { isError, _meta } = await call(ada, state)
      assert.deepEqual([isError, _meta?.['phoenix-mesh/error']], [true, { code: 'ERR_NO_RESPONDERS', retryable: true }])
    })
  })
})
