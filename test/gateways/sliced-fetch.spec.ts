import assert from 'node:assert/strict'
import { slicedFetch } from '../../src/gateways/sliced-fetch.ts'

describe('slicedFetch', () => {
  it('gives fetch a large body in slices', async () => {
    const body = '€'.repeat(100_000)
    const echo = slicedFetch(async (url, init) => new Response(new Request(url, init).body))
    const slices = await Array.fromAsync((await echo('http://agent.invalid', { method: 'POST', body })).body!)
    assert.equal(slices.length, 5)
    assert.ok(Buffer.concat(slices).toString() === body)
  })
})
