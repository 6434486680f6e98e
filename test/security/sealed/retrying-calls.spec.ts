import assert from 'node:assert/strict'
import { RetryingCalls } from '../../../src/security/sealed/core/retrying-calls.ts'

describe('the time for which key requests have been unanswered', () => {
  function callsAt(...times: number[]): RetryingCalls {
    const calls = new RetryingCalls()
    for (const [call, now] of times.entries()) {
      calls.handle({ kind: 'wake' }, now, [])
      calls.handle({ kind: 'call', call, peer: 'a', timeoutMs: 60_000 }, now, [])
    }
    return calls
  }

  it('continues if a request is made again after its timeout', () => {
    const calls = callsAt(0, 60_000)
    assert.deepEqual([calls.unansweredFor('a', 70_000), calls.unansweredFor('b', 70_000)], [70_000, 0])
  })

  it('starts again after a time without requests', () => {
    assert.equal(callsAt(0).unansweredFor('a', 100_000), 0)
    assert.equal(callsAt(0, 100_000).unansweredFor('a', 101_000), 1_000)
  })

  it('starts again at an answer, and ends with the last one', () => {
    const calls = callsAt(0, 1_000)
    calls.handle({ kind: 'answered', call: 0 }, 5_000, [])
    assert.equal(calls.unansweredFor('a', 7_000), 2_000)
    calls.handle({ kind: 'answered', call: 1 }, 8_000, [])
    assert.equal(calls.unansweredFor('a', 9_000), 0)
  })
})
