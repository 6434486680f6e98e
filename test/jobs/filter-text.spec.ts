import assert from 'node:assert/strict'
import { type FilterText, parseJobFilter } from '../../src/jobs/filter-text.ts'

const NOW = Date.UTC(2030, 0, 31, 12)

describe('a job filter as text', () => {
  it('has only the members that are set', () => {
    assert.deepEqual(parseJobFilter({ agent: undefined }, NOW), {})
    assert.deepEqual(parseJobFilter({ state: 'failed', parentAgent: 'a', parentId: 'b/c' }, NOW), {
      state: 'failed',
      parent: { agent: 'a', id: 'b/c' }
    })
  })

  it('takes ages, dates, times and the times of records', () => {
    for (const since of ['12h', '720 minutes', '2030-01-31', '2030-01-31T01:00+01:00', String(NOW - 43_200_000)])
      assert.deepEqual(parseJobFilter({ since }, NOW), { since: Date.UTC(2030, 0, 31) }, since)
    assert.deepEqual(parseJobFilter({ until: '9999w' }, NOW), { until: 0 })
  })

  it('refuses a member that it would otherwise ignore or misread', () => {
    const times = ['30', '2030', '20300131', '2030-02-30', '2030-01-31T09:00', '-2h', '1M', 'yesterday', ' ']
    const others = [{ agnet: 'a' }, { agent: '' }, { agent: null }, { state: 'done' }, { parentId: 'a' }]
    for (const text of [...others, { parentAgent: 'a' }, ...times.map((until) => ({ until }))])
      assert.throws(() => parseJobFilter(text as FilterText, NOW), { code: 'ERR_USAGE' }, JSON.stringify(text))
  })
})
