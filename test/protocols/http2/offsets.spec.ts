import assert from 'node:assert/strict'
import { MAX_OFFSETS } from '../../../protocols/http2/constants.ts'
import { formatProgress, parseProgress } from '../../../protocols/http2/offsets.ts'

describe('the id of a server-sent event', () => {
  it('holds an offset for each publisher', () => {
    const progress = {
      since: 1_767_323_045_678,
      places: [
        { publisher: '12D3KooWa', epoch: 7, sequence: 0 },
        { publisher: 'Qm1', epoch: 2 ** 50, sequence: 99 }
      ]
    }
    assert.deepEqual(parseProgress(formatProgress(progress)), progress)
  })

  it('carries annotations in the form of offsets, and ignores a run whose offset has moved', () => {
    const progress = { since: 1, checked: 2, places: [{ publisher: 'Qm1', epoch: 3, sequence: 4, run: 5 }] }
    assert.equal(formatProgress(progress), '1,Qm1.3.4,0rQm1.5.4,0t.2.0')
    assert.deepEqual(parseProgress(formatProgress(progress)), progress)
    assert.deepEqual(parseProgress('1,0rQm1.5.4,Qm1.3.9').places, [{ publisher: 'Qm1', epoch: 3, sequence: 9 }])
  })

  it('carries the offset in the replicated publications as an annotation', () => {
    const progress = { since: 1, places: [], replicated: { epoch: 2, sequence: 3 } }
    assert.equal(formatProgress(progress), '1,0g.2.3')
    assert.deepEqual(parseProgress('1,0g.2.3'), progress)
  })

  it('is rejected if it has a foreign format', () => {
    const many = `1${',a.1.1'.repeat(MAX_OFFSETS + 1)}`
    for (const id of ['', '!', '1,', '1,a', '1,a.1', '1,a.1.1.1', '1,a.zzzzzzzzzzz.1', many]) {
      assert.throws(() => parseProgress(id), { code: 'ERR_MALFORMED' }, id)
    }
  })
})
