import assert from 'node:assert/strict'
import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { CausalBuffer } from '../../../src/causality/core/causal-buffer.ts'
import { DEFAULT_CAUSAL_LIMITS } from '../../../src/causality/core/types.ts'

describe('the causal epoch of a host that restarted with its clock set back', () => {
  it('is kept although other hosts still mention the earlier, higher epoch', () => {
    const host = { self: 'self', wants: () => true, alive: () => true, inherit: () => {}, later: () => {} }
    const arrivals = new CausalBuffer(host, DEFAULT_CAUSAL_LIMITS)
    arrivals.source('a', 20, DeliveryPath.link, true)
    assert.equal(arrivals.source('a', 10, DeliveryPath.link, true), undefined)
    arrivals.gone('a')
    arrivals.source('a', 20, DeliveryPath.link)
    const current = arrivals.source('a', 10, DeliveryPath.link, true)
    assert.equal(current?.epoch, 10)
    assert.equal(arrivals.source('a', 20, DeliveryPath.link), undefined)
    assert.equal(current.ended, false)
  })
})
