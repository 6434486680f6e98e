import assert from 'node:assert/strict'
import { decodeFlow, encodeFlow, flowOf } from '../../../protocols/point-to-point/codec.ts'

describe('a flow', () => {
  it('round-trips', () => {
    assert.equal(decodeFlow(encodeFlow(flowOf('café', 'order'))), flowOf('café', 'order'))
  })

  it('is rejected without a name, a type or valid UTF-8', () => {
    for (const text of ['', 'name', '\0type', 'name\0', 'n\xe9\0type']) {
      assert.throws(() => decodeFlow(Buffer.from(text, 'latin1')), { code: 'ERR_MALFORMED' })
    }
  })
})
