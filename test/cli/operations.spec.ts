import assert from 'node:assert/strict'
import { operationsOf } from '../../src/cli/operations/operations.ts'
import { createNode } from '../../src/index.ts'

describe('control operations', () => {
  it('succeed even if an earlier command was interrupted', async () => {
    await using node = await createNode()
    await node.agent('worker', { handle: { double: ({ data }) => 2 * (data as number) } })
    const { request } = operationsOf(node)
    const ask = (data: number, signal: AbortSignal) =>
      request!({ agent: 'worker', data, options: { type: 'double' } }, signal)
    const interruption = new AbortController()
    const [first, second] = [ask(1, interruption.signal), ask(2, new AbortController().signal)]
    interruption.abort()
    await assert.rejects(first as Promise<unknown>, { code: 'ERR_ABORTED' })
    assert.equal(((await second) as { data: number }).data, 4)
  })
})
