import assert from 'node:assert/strict'
import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { IncomingStamp } from '../../../protocols/causality/messages.ts'
import { CausalBuffer } from '../../../src/causality/core/causal-buffer.ts'
import { LateBroadcasts, type LateBroadcastsHost } from '../../../src/causality/core/late-broadcasts.ts'
import type { TransitiveDependenciesHost } from '../../../src/causality/core/transitive-dependencies.ts'
import type { CausalLimits } from '../../../src/causality/core/types.ts'

const LIMITS: CausalLimits = {
  gapTimeout: 5_000,
  waiting: 100,
  waitingBytes: 100_000,
  isDistant: (peer) => peer === 'far'
}

/** Holds messages of `bytes` behind a missing one, and returns how many fit. */
function capacity(buffer: CausalBuffer<number>, peer: string, way: DeliveryPath, bytes: number): number {
  for (let held = 0; ; held++) {
    const stamp = { epoch: 1, number: held + 2, previous: held + 1, count: 0, changes: [] } as unknown as IncomingStamp
    assert.equal(buffer.admit(stamp, peer, way, 0), 'wait')
    buffer.hold(stamp, held, bytes, 0)
    if (buffer.crowded() !== undefined) return held
  }
}

const bufferWith = (more: Partial<CausalLimits> = {}): CausalBuffer<number> =>
  new CausalBuffer(
    {} as TransitiveDependenciesHost,
    { ...LIMITS, ...more },
    new LateBroadcasts({} as LateBroadcastsHost)
  )

describe("the causal buffer's limits", () => {
  it("stretch by the growth of this node's windows", () => {
    const windows = { used: 51_200 }
    assert.equal(capacity(bufferWith(), 'far', DeliveryPath.link, 1), 100)
    assert.equal(capacity(bufferWith({ windows }), 'far', DeliveryPath.link, 1), 200)
    assert.equal(capacity(bufferWith({ windows }), 'far', DeliveryPath.link, 10_000), 15)
  })

  it("stretch for a distant publisher's at-least-once window, while its messages are held", () => {
    assert.equal(capacity(bufferWith(), 'far', DeliveryPath.reliable, 10_000), 40)
    const buffer = bufferWith()
    assert.equal(capacity(buffer, 'far', DeliveryPath.reliable, 1), 400)
    buffer.force(buffer.source('far', 1, DeliveryPath.reliable)!, 0)
    buffer.release(0, { push: () => {} })
    assert.equal(capacity(buffer, 'near', DeliveryPath.reliable, 1), 100)
  })
})
