import assert from 'node:assert/strict'
import { interview } from '../../scripts/quickstart/agents/interview.ts'
import { type Agent, MeshError } from '../../src/index.ts'

/** An agent whose nth request fails with `failure(n)`, unless that is undefined. */
function asking(failure: (n: number) => Error | undefined): Agent {
  let n = 0
  const request = async () => {
    const error = failure(n++)
    if (error !== undefined) throw error
    return { data: { answeredBy: 'seattle' } }
  }
  return { request } as unknown as Agent
}

describe('the quickstart’s request loop', () => {
  it('retries requests that a busy host refused', async () => {
    const agent = asking((n) => (n < 2 ? new MeshError('ERR_OVERLOADED', 'busy') : undefined))
    const { airports, latency } = await interview(agent).end()
    assert.deepEqual(airports, { asked: 1, answeredBy: { seattle: 1 } })
    assert.equal(latency.statistics.count, 1)
  })

  it('reports errors only from end()', async () => {
    const questions = interview(asking(() => new MeshError('ERR_NO_HANDLER', 'nobody handles it')))
    await new Promise((resolve) => setTimeout(resolve))
    await assert.rejects(questions.end(), { code: 'ERR_NO_HANDLER' })
  })
})
