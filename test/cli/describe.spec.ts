import assert from 'node:assert/strict'
import { z } from 'zod'
import { createNode, defineAgent } from '../../src/index.ts'
import { within } from './phoenix.ts'

describe('phoenix describe', () => {
  it('prints a contract as escaped text or JSON, and fails for an unknown agent', async () => {
    await using node = await createNode()
    const greeter = defineAgent({
      name: 'greeter',
      description: 'Hi\x1b[2J',
      requests: { greet: { input: z.string() } }
    })
    await node.agent(greeter, { handle: { greet: () => 'hello' } })
    const run = (...args: string[]) => within(['describe', ...args, '--bootstrap', String(node.multiaddrs[0])])
    const { stdout } = await run('greeter')
    assert.match(stdout, /request greet\n +input: +\{"type":"string"\}/)
    assert(!stdout.includes('\x1b'))
    assert.deepEqual([JSON.parse((await run('greeter', '--json')).stdout)], await node.discover())
    const unknown = await run('nobody')
    assert.equal(unknown.code, 1)
    assert.match(unknown.stderr, /ERR_NO_RESPONDERS/)
  })
})
