import assert from 'node:assert/strict'
import { STATUS } from '../../../protocols/http2/status.ts'
import { readRepositoryFile, rows } from '../../kit/markdown.ts'

describe('the statuses of HTTP/2', () => {
  it('match the documentation', () => {
    const table = rows(readRepositoryFile('protocols/http2/README.md'), /^\d{3}$/)
    const documented = table.flatMap(([status, codes]) =>
      Array.from(codes!.matchAll(/`(\w+)`/g), ([, code]) => [code!, Number(status)])
    )
    assert.deepEqual(Object.fromEntries(documented), STATUS)
  })
})
