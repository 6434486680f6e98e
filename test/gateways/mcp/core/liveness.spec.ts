import assert from 'node:assert/strict'
import { Liveness } from '../../../../src/gateways/mcp/core/liveness.ts'

describe('the liveness of a hosted MCP server', () => {
  let liveness: Liveness
  let now: number
  beforeEach(() => {
    liveness = new Liveness()
    now = 0
  })

  /** Returns after how many failed probes the server is lost. */
  function fail(most: number, timedOut = true): number | undefined {
    for (let probes = 1; probes <= most; probes++) {
      liveness.onProbeSent(now)
      now += 15_000
      if (liveness.onProbeFailed(now, timedOut)) return probes
    }
    return undefined
  }

  it('is silent after one failed probe, and lost after three in a row', () => {
    assert.deepEqual([liveness.isSilent, fail(2), liveness.isSilent], [false, undefined, true])
    liveness.onAnswer()
    assert.deepEqual([liveness.isSilent, fail(9)], [false, 3])
  })

  it('is kept by a call from before the silence, but not by later calls', () => {
    const running = {}
    liveness.calls.add(running)
    assert.equal(fail(20), undefined)
    liveness.calls.add({}).delete(running)
    assert.equal(fail(9), 1)
  })

  it('is not kept by a call for more than 30 minutes, or against refusals', () => {
    liveness.calls.add({})
    assert.equal(fail(200), 121)
    liveness.onAnswer()
    assert.equal(fail(9, false), 3)
  })

  it('delays calls only until the first probe has failed or the server has answered', () => {
    const delays = [liveness.delaysCalls]
    for (const end of [() => liveness.onAnswer(), () => liveness.onProbeFailed(now, true), () => {}]) {
      liveness.onProbeSent(now)
      delays.push(liveness.delaysCalls)
      end()
      delays.push(liveness.delaysCalls)
    }
    assert.deepEqual(delays, [false, true, false, true, false, false, false])
  })

  it('ignores a probe that timed out while the server answered a call', () => {
    liveness.onProbeSent(now)
    liveness.onAnswer()
    assert.deepEqual([liveness.onProbeFailed(now, true), liveness.isSilent], [false, false])
  })
})
